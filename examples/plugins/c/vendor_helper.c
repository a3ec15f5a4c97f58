/* SPDX-License-Identifier: MIT OR Apache-2.0
 *
 * A library that vendor_disk.c depends on, as a vendor would ship it for several programs. With
 * -DVENDOR_VERSION=3 it builds the older version, which lacks one function. The file has no other sign of its
 * version, which is why overwriting the newer library with the older one goes unnoticed.
 */
#define _GNU_SOURCE
#include "vendor_helper.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void record_of(const char *device, char *path, size_t size) {
    snprintf(path, size, "%s.owner", device);
}

/* Reads the current owner into `owner`, which is empty if the device is unclaimed. Returns 0 or an errno. */
static int holder(const char *device, char *owner, size_t size) {
    char path[4096];
    record_of(device, path, sizeof path);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    owner[0] = 0;
    if (file < 0) return errno == ENOENT ? 0 : errno;
    ssize_t length = read(file, owner, size - 1);
    close(file);
    if (length < 0) return errno;
    owner[length] = 0;
    return 0;
}

int vendor_claim(const char *device, const char *owner) {
    char path[4096], written_path[4400], now[256];
    int error = holder(device, now, sizeof now);
    if (error) return error;
    if (now[0]) return strcmp(now, owner) ? EBUSY : 0;
    record_of(device, path, sizeof path);
    /* Write a temporary file and link it into place, so that a crash cannot leave a record without an owner. */
    snprintf(written_path, sizeof written_path, "%s.%s", path, owner);
    int file = open(written_path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (file < 0) return errno;
    ssize_t written = write(file, owner, strlen(owner));
    error = written < 0 || link(written_path, path) ? errno : 0;
    close(file);
    unlink(written_path);
    return error;
}

int vendor_disclaim(const char *device, const char *owner) {
    char path[4096], now[256];
    int error = holder(device, now, sizeof now);
    if (error) return error;
    if (!now[0]) return 0;
    if (strcmp(now, owner)) return EBUSY;
    record_of(device, path, sizeof path);
    return unlink(path) ? errno : 0;
}

#if VENDOR_VERSION >= 4
int vendor_is_claimed(const char *device, const char *owner) {
    char now[256];
    int error = holder(device, now, sizeof now);
    return error ? -error : now[0] && !strcmp(now, owner);
}
#endif
