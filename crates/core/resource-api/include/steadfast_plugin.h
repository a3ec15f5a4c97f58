/* SPDX-License-Identifier: MIT OR Apache-2.0
 *
 * The interface of native Steadfast plug-ins, which implement resource types in a shared library.
 *
 * A library exports one function, steadfast_plugin_startup, which returns a table of types. Each library is
 * loaded into its own process (steadfast-plugin-host), so a fault in it affects no other library.
 *
 * Rules
 *   - Every structure except steadfast_parameter_value starts with its size. Later versions of this header
 *     only append members, and members beyond the given size are not read. All structures in an array have
 *     the same size.
 *   - Strings are UTF-8 and null-terminated. The side that passes a string keeps it valid until the call
 *     returns. Strings in the tables must stay valid for the lifetime of the library, which is never unloaded.
 *   - Each resource has its own thread, which makes all calls for it sequentially. The exception is terminate,
 *     which is called from another thread while a call is still in progress. Calls for different resources
 *     run concurrently.
 *   - A library must be able to find whatever it started from the parameters alone. Its process may be
 *     replaced at any time, and the new process only reopens the resource and checks it.
 *   - is_alive is also the probe: it reports whether the resource is running, regardless of who started it.
 *     Both STEADFAST_OK and STEADFAST_NOT_RUNNING are valid results. It must have no side effects.
 *   - offline must succeed if the resource is not running.
 *   - If a call misses its deadline, the host reports a timeout and exits. A single call cannot be stopped
 *     safely: a cancelled thread leaves locks held and memory inconsistent, and an abandoned thread may
 *     resume after another call has replaced it. Only exiting the process stops it reliably. A new host is
 *     started for the library's resources, and it does not call the resource that hung again.
 *   - Standard output and standard error are captured as the plug-in's output, and standard input is empty.
 *     The library must not use other file descriptors that it did not open. SIGPIPE is ignored: restore its
 *     default action in programs that you start.
 */
#ifndef STEADFAST_PLUGIN_H
#define STEADFAST_PLUGIN_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The versions of this interface that this header describes. */
#define STEADFAST_ABI_OLDEST 1u
#define STEADFAST_ABI_NEWEST 1u

#if defined(__GNUC__)
#define STEADFAST_EXPORT __attribute__((visibility("default")))
#else
#define STEADFAST_EXPORT
#endif

/* The result of a call. Any other value is treated as an undefined failure. */
typedef int32_t steadfast_status;
#define STEADFAST_OK 0              /* success; for a health check: the resource is running */
#define STEADFAST_FAILED 1          /* generic failure */
#define STEADFAST_ARGUMENTS 2       /* a parameter is invalid on this node */
#define STEADFAST_UNIMPLEMENTED 3   /* the type does not implement the call; the same as a null pointer */
#define STEADFAST_PERMISSION 4      /* insufficient privileges */
#define STEADFAST_NOT_INSTALLED 5   /* a dependency is not installed on this node */
#define STEADFAST_NOT_CONFIGURED 6  /* a parameter is invalid on every node */
#define STEADFAST_NOT_RUNNING 7     /* for a health check: the resource is completely stopped;
                                       for offline and terminate: the same as STEADFAST_OK */

typedef struct steadfast_parameter_value {
    const char *name;
    const char *value;
} steadfast_parameter_value;

/* A resource, as passed to open. */
typedef struct steadfast_resource {
    uint32_t size;
    const char *group;
    const char *name;
    const char *node;
    const steadfast_parameter_value *parameters;
    size_t parameters_count;
} steadfast_resource;

/* The services of the host. The structure is valid for the lifetime of the process, and its functions may be
 * called from any thread at any time. */
typedef struct steadfast_host {
    uint32_t size;
    uint32_t abi_oldest;
    uint32_t abi_newest;
    /* Writes a line to the log of a resource; resource may be null. */
    void (*log)(const char *resource, const char *text);
    /* Reports that a resource has just failed, which triggers an immediate health check.
     * group and name are the values passed to open. */
    void (*failed)(const char *group, const char *name, const char *text);
} steadfast_host;

typedef struct steadfast_parameter {
    uint32_t size;
    const char *name;
    const char *summary;       /* one line; may be null */
    const char *default_value; /* may be null */
    int32_t required;
} steadfast_parameter;

/* Returned by open and passed to every other call. It is opaque to the host and may be null. */
typedef void *steadfast_handle;

/* On failure, writes the reason to text, which holds text_size bytes including the null terminator. */
typedef steadfast_status (*steadfast_call)(steadfast_handle handle, char *text, size_t text_size);

typedef struct steadfast_type {
    uint32_t size;
    const char *name;    /* as used in the cluster configuration: lower case letters, digits and - */
    const char *version;
    const char *summary;
    const steadfast_parameter *parameters;
    size_t parameters_count;

    /* Required. open must not act on the resource. close is called only if open returned STEADFAST_OK. */
    steadfast_status (*open)(const steadfast_resource *resource, steadfast_handle *handle,
                             char *text, size_t text_size);
    void (*close)(steadfast_handle handle);
    steadfast_call online;
    steadfast_call offline;
    steadfast_call looks_alive;
    steadfast_call is_alive;

    /* May be null. terminate stops the resource forcibly; control writes its response to text. */
    steadfast_call terminate;
    steadfast_call reserve;
    steadfast_call release;
    steadfast_call validate;
    steadfast_status (*control)(steadfast_handle handle, const char *request,
                                char *text, size_t text_size);
} steadfast_type;

typedef struct steadfast_plugin {
    uint32_t size;
    uint32_t abi;        /* the ABI version that the library uses, within the host's range */
    const char *name;
    const char *version;
    const steadfast_type *const *types;
    size_t types_count;
} steadfast_plugin;

/* Called once, before any other function. The library selects an ABI version from the host's range. If it
 * supports none of them or cannot initialize, it returns null and writes the reason to text. */
typedef const steadfast_plugin *(*steadfast_plugin_startup_function)(const steadfast_host *host,
                                                                     char *text, size_t text_size);
STEADFAST_EXPORT const steadfast_plugin *steadfast_plugin_startup(const steadfast_host *host, char *text,
                                                                  size_t text_size);

/* Optional: the oldest and newest ABI version that the library supports. With these, the host can reject an
 * incompatible library, and report both ranges, without running any of its code except constructors.
 * Write STEADFAST_PLUGIN_ABI(1, 1) once, outside any function. */
extern STEADFAST_EXPORT const uint32_t steadfast_plugin_abi[2];
#define STEADFAST_PLUGIN_ABI(oldest, newest) \
    STEADFAST_EXPORT const uint32_t steadfast_plugin_abi[2] = {(oldest), (newest)};

#ifdef __cplusplus
}
#endif
#endif
