/* SPDX-License-Identifier: MIT OR Apache-2.0 */
#ifndef VENDOR_HELPER_H
#define VENDOR_HELPER_H

/* The owner of a device is recorded in the file DEVICE.owner. Both return 0 on success, or an errno. */
int vendor_claim(const char *device, const char *owner);
int vendor_disclaim(const char *device, const char *owner);

/* Since version 4. Returns 1 if this owner holds the device, 0 if it does not, or a negated errno. */
int vendor_is_claimed(const char *device, const char *owner);

#endif
