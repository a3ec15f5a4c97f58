/*
 * The rpm transaction plug-in of the package guard.
 *
 * Before rpm changes anything, the plug-in runs `steadfast guard hook rpm`, sends it the transaction and waits for its
 * decision. It contains no rules. The protocol is described in crates/components/package-guard/src/rpm/protocol.rs.
 *
 * This code runs inside rpm, dnf and zypper, so it must neither crash nor block them:
 *   - Only an explicit refusal stops a transaction. Any error allows it.
 *   - All waiting ends at one deadline.
 *   - It is not linked to librpm, whose soname differs between distributions. It looks up public functions in the
 *     librpm that called it, and treats all of rpm's structures as opaque.
 *   - Of rpm's hook table it uses only the third entry, which has not changed since rpm 4.12.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* glibc 2.34 gave these functions new symbol versions. With the old ones, the plug-in also loads on older systems. */
#if defined(__x86_64__)
#define OLD_VERSION(name) __asm__(".symver " #name "," #name "@GLIBC_2.2.5")
#else
#define OLD_VERSION(name) __asm__(".symver " #name "," #name "@GLIBC_2.17")
#endif
OLD_VERSION(dladdr);
OLD_VERSION(dlopen);
OLD_VERSION(dlsym);
OLD_VERSION(dlclose);

#define PROGRAM "/usr/bin/steadfast"
#define PROTOCOL "steadfast-rpm-1"
#define TIMEOUT_MS 2000
/* The time that a killed program gets to exit. One that hangs in the kernel is left behind. */
#define EXIT_TIMEOUT_MS 50

/* Constants of rpm's public headers. */
enum {
    RPMRC_OK = 0,
    RPMRC_FAIL = 2,
    TR_ADDED = 1,
    RPMTRANS_FLAG_TEST = 1,
    RPMCALLBACK_INST_OPEN_FILE = 4,
    RPMCALLBACK_INST_CLOSE_FILE = 8,
    RPMLOG_ERR = 3,
    RPMLOG_WARNING = 4,
    RPMTAG_NAME = 1000,
    RPMTAG_EVR = 5013,
};

/* The functions of librpm and librpmio that are used: result, name, parameters. */
#define RPM_FUNCTIONS(X)                                                    \
    X(const char *, rpmtsRootDir, (void *))                                 \
    X(uint32_t, rpmtsFlags, (void *))                                       \
    X(int, rpmtsNElements, (void *))                                        \
    X(void *, rpmtsElement, (void *, int))                                  \
    X(void *, rpmtsNotify, (void *, void *, int, uint64_t, uint64_t))       \
    X(void *, rpmtsInitIterator, (void *, int32_t, const void *, size_t))   \
    X(void *, rpmdbNextIterator, (void *))                                  \
    X(void *, rpmdbFreeIterator, (void *))                                  \
    X(char *, headerGetAsString, (void *, int32_t))                         \
    X(int, rpmteType, (void *))                                             \
    X(int, rpmteIsSource, (void *))                                         \
    X(const char *, rpmteN, (void *))                                       \
    X(const char *, rpmteEVR, (void *))                                     \
    X(const char *, rpmteNEVRA, (void *))                                   \
    X(void *, rpmteFiles, (void *))                                         \
    X(uint32_t, rpmfilesFC, (void *))                                       \
    X(int, rpmfilesDI, (void *, int))                                       \
    X(const char *, rpmfilesDN, (void *, int))                              \
    X(const char *, rpmfilesBN, (void *, int))                              \
    X(void *, rpmfilesFree, (void *))                                       \
    X(int, Fileno, (void *))

/* The check of one transaction. */
struct session {
#define DECLARE(result, name, parameters) result(*name) parameters;
    RPM_FUNCTIONS(DECLARE)
    void *transaction;
    int socket;
    int64_t deadline_ms;
    /* The connection is unusable; further output is discarded. */
    int has_failed;
    size_t buffered;
    char buffer[16384];
};

enum outcome { ALLOWED, REFUSED, FAILED, TIMED_OUT };

static int64_t now_ms(void)
{
    struct timespec now = {0, 0};
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Finds the functions in the library that contains `caller`. Python loads librpm with RTLD_LOCAL, so they are not in
 * the global scope. Returns 0 if one is missing. */
static int find_functions(struct session *session, void *caller)
{
    Dl_info info;
    void *library = dladdr(caller, &info) ? dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD) : NULL;
    int is_complete = 1;
    if (!library)
        return 0;
#define FIND(result, name, parameters) is_complete &= (session->name = (result(*) parameters)dlsym(library, #name)) != NULL;
    RPM_FUNCTIONS(FIND)
    dlclose(library);
    return is_complete;
}

/* Waits until the socket is ready for `events`. Returns 0 after an error and at the deadline. */
static int wait_for_socket(struct session *session, short events)
{
    while (!session->has_failed) {
        struct pollfd watched = {session->socket, events, 0};
        int64_t left_ms = session->deadline_ms - now_ms();
        int ready = left_ms > 0 ? poll(&watched, 1, (int)left_ms) : 0;
        if (ready > 0)
            return 1;
        session->has_failed = left_ms <= 0 || (ready < 0 && errno != EINTR);
    }
    return 0;
}

static void flush_output(struct session *session)
{
    size_t sent = 0;
    while (sent < session->buffered && wait_for_socket(session, POLLOUT)) {
        ssize_t count = send(session->socket, session->buffer + sent, session->buffered - sent, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (count >= 0)
            sent += (size_t)count;
        else if (errno != EAGAIN && errno != EINTR)
            session->has_failed = 1;
    }
    session->buffered = 0;
}

static void put_byte(struct session *session, char byte)
{
    if (session->buffered == sizeof session->buffer)
        flush_output(session);
    session->buffer[session->buffered++] = byte;
}

static void put_text(struct session *session, const char *text)
{
    while (text && *text)
        put_byte(session, *text++);
}

static void put_field(struct session *session, const char *text)
{
    put_text(session, text);
    put_byte(session, '\0');
}

/* Returns the element at `index` if it installs a binary package, and NULL otherwise. */
static void *added_package(struct session *session, int index)
{
    void *element = session->rpmtsElement(session->transaction, index);
    return element && session->rpmteType(element) == TR_ADDED && !session->rpmteIsSource(element) ? element : NULL;
}

static void put_package(struct session *session, int index, void *element)
{
    char number[16];
    void *files = session->rpmteFiles(element);
    int count = files ? (int)session->rpmfilesFC(files) : 0;
    snprintf(number, sizeof number, "%d", index);
    put_field(session, number);
    put_field(session, session->rpmteN(element));
    put_field(session, session->rpmteEVR(element));
    put_field(session, session->rpmteNEVRA(element));
    for (int file = 0; file < count; file++) {
        /* The prefix keeps the field from being empty, which would end the list. */
        put_byte(session, '+');
        put_text(session, session->rpmfilesDN(files, session->rpmfilesDI(files, file)));
        put_field(session, session->rpmfilesBN(files, file));
    }
    put_field(session, "");
    if (files)
        session->rpmfilesFree(files);
}

/* Sends the installed versions of a package. */
static void put_installed_versions(struct session *session, void *element)
{
    void *matches = session->rpmtsInitIterator(session->transaction, RPMTAG_NAME, session->rpmteN(element), 0);
    void *header;
    if (!matches)
        return;
    while ((header = session->rpmdbNextIterator(matches))) {
        char *version = session->headerGetAsString(header, RPMTAG_EVR);
        if (version && *version)
            put_field(session, version);
        free(version);
    }
    session->rpmdbFreeIterator(matches);
}

/* Sends the path of a package file. Only the front end knows it, and opens it on request, as it does when rpm verifies
 * the package. */
static void put_package_path(struct session *session, void *element)
{
    char link[32], path[PATH_MAX];
    ssize_t length;
    void *file = session->rpmtsNotify(session->transaction, element, RPMCALLBACK_INST_OPEN_FILE, 0, 0);
    if (!file)
        return;
    snprintf(link, sizeof link, "/proc/self/fd/%d", session->Fileno(file));
    length = readlink(link, path, sizeof path - 1);
    session->rpmtsNotify(session->transaction, element, RPMCALLBACK_INST_CLOSE_FILE, 0, 0);
    if (length > 0) {
        path[length] = '\0';
        put_field(session, path);
    }
}

/* Reads one line without its newline. Returns 0 if there is none, or if it is too long. */
static int read_line(struct session *session, char *line, size_t size)
{
    size_t length = 0;
    while (length < size && wait_for_socket(session, POLLIN)) {
        ssize_t count = recv(session->socket, line + length, 1, MSG_DONTWAIT);
        if (count == 0 || (count < 0 && errno != EAGAIN && errno != EINTR))
            return 0;
        if (count == 1 && line[length++] == '\n') {
            line[length - 1] = '\0';
            return 1;
        }
    }
    return 0;
}

/* Returns the element that a request of the form "VERB INDEX" refers to, or NULL for any other line. */
static void *requested_package(struct session *session, const char *line, const char *verb)
{
    size_t length = strlen(verb);
    int index = 0;
    if (strncmp(line, verb, length) != 0 || line[length] != ' ' || !line[length + 1])
        return NULL;
    for (line += length + 1; *line; line++) {
        if (*line < '0' || *line > '9' || index > INT_MAX / 100)
            return NULL;
        index = index * 10 + (*line - '0');
    }
    return index < session->rpmtsNElements(session->transaction) ? added_package(session, index) : NULL;
}

/* Sends the transaction, and serves requests until the decision arrives. */
static enum outcome exchange(struct session *session, int is_test)
{
    char line[32];
    void *element;
    put_field(session, PROTOCOL);
    put_field(session, is_test ? "test" : "run");
    for (int index = 0; index < session->rpmtsNElements(session->transaction); index++)
        if ((element = added_package(session, index)))
            put_package(session, index, element);
    for (;;) {
        put_field(session, "");
        flush_output(session);
        if (!read_line(session, line, sizeof line))
            return now_ms() >= session->deadline_ms ? TIMED_OUT : FAILED;
        if (strcmp(line, "allow") == 0)
            return ALLOWED;
        if (strcmp(line, "refuse") == 0)
            return REFUSED;
        if ((element = requested_package(session, line, "installed")))
            put_installed_versions(session, element);
        else if ((element = requested_package(session, line, "file")))
            put_package_path(session, element);
        else
            return FAILED;
    }
}

/* Kills and reaps the program, which has nothing left to do. The front end may have reaped it already. */
static void stop_program(pid_t child)
{
    int64_t deadline_ms = now_ms() + EXIT_TIMEOUT_MS;
    if (waitpid(child, NULL, WNOHANG) != 0)
        return;
    kill(child, SIGKILL);
    while (waitpid(child, NULL, WNOHANG) == 0 && now_ms() < deadline_ms)
        poll(NULL, 0, 1);
}

static enum outcome run_program(struct session *session, int is_test)
{
    char *arguments[] = {PROGRAM, "guard", "hook", "rpm", NULL};
    enum outcome outcome = FAILED;
    int sockets[2];
    pid_t child;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0)
        return FAILED;
    session->socket = sockets[0];
    session->deadline_ms = now_ms() + TIMEOUT_MS;
    /* posix_spawn would wait for execve without a timeout. */
    child = fork();
    if (child == 0) {
        if (dup2(sockets[1], STDIN_FILENO) >= 0 && dup2(sockets[1], STDOUT_FILENO) >= 0)
            execv(PROGRAM, arguments);
        _exit(127);
    }
    close(sockets[1]);
    if (child > 0) {
        outcome = exchange(session, is_test);
        stop_program(child);
    }
    close(sockets[0]);
    return outcome;
}

/* Returns whether the transaction installs a package into this system. */
static int installs_here(struct session *session)
{
    const char *root = session->rpmtsRootDir(session->transaction);
    if (root && root[strspn(root, "/")] != '\0')
        return 0;
    for (int index = 0; index < session->rpmtsNElements(session->transaction); index++)
        if (added_package(session, index))
            return 1;
    return 0;
}

/* The transaction whose test run has just timed out. dnf runs each transaction twice, but must wait only once. */
static __thread void *timed_out_test;

static int check_transaction(void *transaction, void *caller)
{
    struct session session = {.transaction = transaction};
    int has_timed_out = timed_out_test == transaction;
    enum outcome outcome;
    int is_test;
    timed_out_test = NULL;
    if (!find_functions(&session, caller)) {
        fputs("steadfast: not checked: the guard does not support this version of rpm\n", stderr);
        return RPMRC_OK;
    }
    is_test = (session.rpmtsFlags(transaction) & RPMTRANS_FLAG_TEST) != 0;
    if (!installs_here(&session) || (has_timed_out && !is_test))
        return RPMRC_OK;
    outcome = run_program(&session, is_test);
    if (outcome == TIMED_OUT) {
        fputs("steadfast: the guard timed out; all packages are allowed\n", stderr);
        timed_out_test = is_test ? transaction : NULL;
    } else if (outcome == FAILED && !is_test) {
        fputs("steadfast: not checked: " PROGRAM " is missing or returned no decision; reinstall the steadfast package\n",
              stderr);
    }
    return outcome == REFUSED ? RPMRC_FAIL : RPMRC_OK;
}

/* zypper's backend for single transactions shows the user rpm's log, but not its standard error. There, the messages are
 * collected in a file in memory, which cannot block the program as a pipe could, and then logged. */
static int before_transaction(void *plugin, void *transaction)
{
    void *caller = __builtin_return_address(0);
    int is_zypper = strcmp(program_invocation_short_name, "zypp-rpm") == 0;
    void (*rpmlog)(int, const char *, ...) = is_zypper ? dlsym(RTLD_DEFAULT, "rpmlog") : NULL;
    int messages = rpmlog ? (int)syscall(SYS_memfd_create, "steadfast", 0) : -1;
    int original = messages >= 0 ? dup(STDERR_FILENO) : -1;
    int is_collected = original >= 0 && dup2(messages, STDERR_FILENO) >= 0;
    int result = check_transaction(transaction, caller);
    (void)plugin;
    if (is_collected) {
        char text[8192];
        ssize_t length = pread(messages, text, sizeof text, 0);
        dup2(original, STDERR_FILENO);
        if (length > 0)
            rpmlog(result == RPMRC_OK ? RPMLOG_WARNING : RPMLOG_ERR, "%.*s", (int)length, text);
    }
    if (original >= 0)
        close(original);
    if (messages >= 0)
        close(messages);
    return result;
}

/* rpm's hook table. The entries after `tsm_pre` differ between versions and are all NULL. rpm 4.18 has 13 entries. */
__attribute__((visibility("default"))) struct {
    void *init;
    void *cleanup;
    int (*tsm_pre)(void *plugin, void *transaction);
    void *unused[125];
} steadfast_hooks = {.tsm_pre = before_transaction};
