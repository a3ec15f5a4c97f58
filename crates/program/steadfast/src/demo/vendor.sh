# Builds the demo's third-party packages. Run `sh vendor.sh` in a directory with the sources of
# examples/plugins/c and steadfast_plugin.h. It creates three packages, and a tar archive of the last one:
#
#   libvendor     the helper library, version 4
#   vendor-disk   the plug-in, which depends on the library
#   option-pack   another product, which includes version 3 of the library
set -eu

helper() { # VERSION: builds VERSION/libvendor.so; the soname has no version
    mkdir "$1"
    cc -shared -fPIC "-DVENDOR_VERSION=$1" -Wl,-soname,libvendor.so "-Wl,--version-script=versions.$1" \
        -o "$1/libvendor.so" vendor_helper.c
}

package() { # NAME VERSION CONTROL-LINE FILE
    mkdir -p tree/DEBIAN tree/usr/lib/vendor
    cp "$4" tree/usr/lib/vendor/
    (cd tree && md5sum usr/lib/vendor/* >DEBIAN/md5sums)
    cat >tree/DEBIAN/control <<END
Package: $1
Version: $2
Architecture: $(dpkg --print-architecture)
Maintainer: The vendor <support@example.org>
$3
Description: package for the Steadfast demo
END
    dpkg-deb --root-owner-group --build tree "$1.deb" >/dev/null
    rm -r tree
}

echo 'VENDOR_3 { global: vendor_claim; vendor_disclaim; local: *; };' >versions.3
cp versions.3 versions.4
echo 'VENDOR_4 { global: vendor_is_claimed; } VENDOR_3;' >>versions.4
helper 3
helper 4
cc -shared -fPIC -I. -o vendor_disk.so vendor_disk.c -L4 -lvendor -Wl,-rpath,/usr/lib/vendor

package libvendor 4.0-1 'Priority: optional' 4/libvendor.so
package vendor-disk 4.0-1 'Depends: libvendor (>= 4.0)' vendor_disk.so
# Without `Replaces`, dpkg itself would refuse to overwrite the library.
package option-pack 1.0-1 'Replaces: libvendor' 3/libvendor.so
dpkg-deb --fsys-tarfile option-pack.deb >option-pack.tar
