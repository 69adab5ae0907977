/*
 * test_notifier.c - the datagrams that a service manager receives.
 */
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/notifier.h"
#include "tests/suite.h"

/* Listen at an abstract address that the kernel chooses. */
static int listen_as_manager(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    socklen_t size = sizeof(address);
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);

    ck_assert_int_eq(bind(fd, (struct sockaddr *)&address, sizeof(sa_family_t)),
                     0);
    ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&address, &size), 0);
    address.sun_path[0] = '@';
    setenv("NOTIFY_SOCKET", address.sun_path, 1);
    return fd;
}

TEST(status_with_a_newline_adds_no_command)
{
    int fd = listen_as_manager();
    struct notifier *n = notifier_new();
    char text[256] = "";

    notifier_set_ready(n);
    notifier_report(n, "the leader is %s", "n1\nMAINPID=1");
    ck_assert_int_gt(recv(fd, text, sizeof(text) - 1, MSG_DONTWAIT), 0);
    ck_assert_str_eq(text,
                     "STATUS=the leader is n1?MAINPID=1\nWATCHDOG=1\nREADY=1");
    notifier_free(n);
    close(fd);
}

TEST(manager_that_does_not_read_delays_no_report)
{
    int fd = listen_as_manager();
    struct notifier *n = notifier_new();

    for (int i = 0; i < 10000; i++) { /* more than a socket can queue */
        notifier_report(n, "report %d", i);
    }
    notifier_free(n);
    close(fd);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
