//! Finds the variants and fields of a type that have no sample.
//!
//! Serde passes their names to the deserializer, or to the error for an unknown variant. The deserializer here provides
//! no data, and returns those names as its error.

use serde::de::value::MapDeserializer;
use serde::de::{self, DeserializeOwned, Visitor};
use serde_json::Value;
use std::fmt;

/// The facts that a failed deserialization reveals about a type.
#[derive(Debug)]
enum Shape {
    /// The fields of a struct, or the variants of an enum.
    Names(&'static [&'static str]),
    /// A required field. For an internally tagged enum, it is the tag.
    Requires(&'static str),
    Opaque,
}

/// The names of the variants or fields of `T` that occur in none of the samples.
pub(super) fn names_without_sample<T: DeserializeOwned>(samples: &[Value]) -> Vec<&'static str> {
    let (shape, tag) = match T::deserialize(Probe).err() {
        Some(Shape::Requires(tag)) => {
            let unknown_variant = MapDeserializer::new([(tag, "")].into_iter());
            (T::deserialize(unknown_variant).err(), Some(tag))
        }
        shape => (shape, None),
    };
    let Some(Shape::Names(names)) = shape else { return Vec::new() };
    let has = |sample: &Value, name: &str| match tag {
        Some(tag) => sample[tag] == name,
        None => sample == name || sample.get(name).is_some(),
    };
    names.iter().copied().filter(|name| !samples.iter().any(|sample| has(sample, name))).collect()
}

struct Probe;

impl<'de> de::Deserializer<'de> for Probe {
    type Error = Shape;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Shape> {
        visitor.visit_map(MapDeserializer::new(std::iter::empty::<(&str, &str)>()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Shape> {
        Err(Shape::Opaque)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Shape> {
        Err(Shape::Names(fields))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Shape> {
        Err(Shape::Names(variants))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct identifier ignored_any
    }
}

impl de::Error for Shape {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Opaque
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::Names(expected)
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Requires(field)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Shape {}
