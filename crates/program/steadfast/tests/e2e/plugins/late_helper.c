/* The vendor's library, with a claim that takes effect immediately but returns 100 ms later. */
#define vendor_claim claim_at_once
#define VENDOR_VERSION 4
#include "../../../../../../examples/plugins/c/vendor_helper.c"
#undef vendor_claim

int vendor_claim(const char *device, const char *owner) {
    int error = claim_at_once(device, owner);
    usleep(100000);
    return error;
}
