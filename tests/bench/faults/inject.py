#!/usr/bin/python3
"""Delay system calls, or delay and drop packets, for the script `trial`.

    inject.py DIR fsync MS NAME COMMAND...   execute the server of the member NAME
    inject.py DIR delay MS                   forward packets between the devices tun0 to tun3
    inject.py DIR loss PERCENT               the same

A member is faulty while DIR/NAME.faulty exists. Each affected call or packet adds a byte to
DIR/hits. The packets pass through this program because many kernels lack netem.
"""

import fcntl
import os
import random
import select
import struct
import sys
import time
from collections import deque
from contextlib import suppress
from functools import partial

import seccomp

SECCOMP_USER_NOTIF_FLAG_CONTINUE = 1
TUNSETIFF = 0x400454CA
IFF_TUN = 0x1
IFF_NO_PI = 0x1000


def serve(directory, descriptors, receive, delay_s=0, loss=0):
    """Deliver events forever; those of faulty members are delayed or dropped.

    receive(descriptor) returns the members that an event concerns, and a function that delivers it.
    The end of the fault releases all delayed events.
    """

    def is_faulty(members):
        return any(os.access(f"{directory}/{name}.faulty", os.F_OK) for name in members)

    hits = os.open(f"{directory}/hits", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    delayed = deque()
    while True:
        timeout_s = None
        while delayed:
            due, members, deliver = delayed[0]
            if (left_s := due - time.monotonic()) > 0 and is_faulty(members):
                timeout_s = min(left_s, 0.05)
                break
            delayed.popleft()
            deliver()
        for descriptor in select.select(descriptors, [], [], timeout_s)[0]:
            members, deliver = receive(descriptor)
            if is_faulty(members) and (delay_s or random.random() < loss):
                os.write(hits, b".")
                if delay_s:
                    delayed.append((time.monotonic() + delay_s, members, deliver))
            else:
                deliver()


def delay_syncs(directory, delay_s, name, *command):
    """Execute the command; a child process delays its syncs, and no other system call."""
    syscalls = seccomp.SyscallFilter(seccomp.ALLOW)
    syscalls.add_rule(seccomp.NOTIFY, "fsync")
    syscalls.add_rule(seccomp.NOTIFY, "fdatasync")
    syscalls.load()
    if os.fork():
        os.execvp(command[0], command)

    # libseccomp fails if a signal has interrupted the call. The call then arrives again.
    def resume(call):
        with suppress(RuntimeError):
            syscalls.respond_notify(
                seccomp.NotificationResponse(call, 0, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE)
            )

    def receive(_):
        with suppress(RuntimeError):
            return [name], partial(resume, syscalls.receive_notify())
        return [], lambda: None

    serve(directory, [syscalls.get_notify_fd()], receive, delay_s)


def forward_packets(directory, **fault):
    """Connect the clients (10.0.0.1 on tun0) and each member nN (10.0.N.1 on tunN)."""
    devices = [os.open("/dev/net/tun", os.O_RDWR) for _ in range(4)]
    for number, device in enumerate(devices):
        fcntl.ioctl(
            device, TUNSETIFF, struct.pack("16sH22x", b"tun%d" % number, IFF_TUN | IFF_NO_PI)
        )

    def receive(device):
        packet = os.read(device, 65536)
        if packet[0] >> 4 != 4:  # The kernel sends IPv6 router solicitations.
            return [], lambda: None
        source, destination = packet[14], packet[18]  # The third byte of each address.
        members = [f"n{source}", f"n{destination}"] if source and destination else []
        return members, partial(os.write, devices[destination], packet)

    serve(directory, devices, receive, **fault)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [directory, "fsync", ms, *member]:
            delay_syncs(directory, float(ms) / 1000, *member)
        case [directory, "delay", ms]:
            forward_packets(directory, delay_s=float(ms) / 1000)
        case [directory, "loss", percent]:
            forward_packets(directory, loss=float(percent) / 100)
        case _:
            sys.exit(__doc__)
