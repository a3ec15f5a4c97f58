//! Samples of the bundle types.

use super::{Samples, at};
use model::stored::{
    BaselineSignature, Bundle, BundledArchive, BundledFile, BundledPackage, Content, Floor, OrderRule,
    SignedBundle, Versioned,
};
use model::{BaselineGeneration, ClusterId};
use std::collections::{BTreeMap, BTreeSet};

impl Samples for BundledFile {
    fn samples() -> Vec<Self> {
        let [file, link] = Content::samples().try_into().unwrap();
        vec![
            Self { content: file, size: 4_096, mode: 0o644, uid: 0, gid: 7 },
            Self { content: link, size: 0, mode: 0, uid: 0, gid: 0 },
        ]
    }
}

impl Samples for BundledArchive {
    fn samples() -> Vec<Self> {
        BundledPackage::samples().into_iter().map(|package| Self { package, size: 8_192 }).collect()
    }
}

impl Samples for Bundle {
    fn samples() -> Vec<Self> {
        let paths =
            ["/usr/lib/libhelper.so.4.1", "/usr/lib/libhelper.so.4"].map(|path| path.parse().unwrap());
        let plain = Self {
            name: "option-pack".to_owned(),
            version: "1.0".to_owned(),
            cluster: None,
            requires: BaselineGeneration(0),
            made: at(),
            reason: "a web server".to_owned(),
            files: paths.into_iter().zip(BundledFile::samples()).collect(),
            packages: Vec::new(),
            floors: BTreeMap::new(),
            order: Vec::new(),
            lowers: BTreeSet::new(),
        };
        let full = Self {
            name: "service-pack".to_owned(),
            cluster: Some(ClusterId([5; 16])),
            requires: BaselineGeneration(3),
            packages: BundledArchive::samples(),
            floors: BTreeMap::from([("libhelper4".to_owned(), Floor::samples().remove(0))]),
            order: OrderRule::samples(),
            lowers: BTreeSet::from(["libhelper4".to_owned()]),
            ..plain.clone()
        };
        vec![plain, full]
    }
}

impl Samples for SignedBundle {
    fn samples() -> Vec<Self> {
        let text = String::from_utf8(Versioned::encode(Bundle::samples().remove(0))).unwrap();
        vec![Self { text, signatures: BaselineSignature::samples() }]
    }
}
