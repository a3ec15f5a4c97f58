"""Runs in a container, and keeps sending to the client host over every kind of socket that it can open."""

import socket
import threading
import time

CLIENT = "10.99.0.4"


def repeat(action):
    def loop():
        while True:
            try:
                action()
            except OSError:
                pass
            time.sleep(0.05)

    threading.Thread(target=loop).start()


def stream(connection):
    while True:
        connection.sendall(b"x")
        time.sleep(0.05)


def echo_datagram():
    published_udp.sendto(*published_udp.recvfrom(64))


for name, arguments in {
    "packet": (socket.AF_PACKET, socket.SOCK_RAW),
    "raw": (socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW),
}.items():
    try:
        socket.socket(*arguments)
        print(name, "socket opened", flush=True)
    except PermissionError:
        print(name, "socket denied", flush=True)

published_tcp = socket.create_server(("", 8080))
published_udp = socket.socket(type=socket.SOCK_DGRAM)
published_udp.bind(("", 8080))
udp = socket.socket(type=socket.SOCK_DGRAM)
ping = socket.socket(type=socket.SOCK_DGRAM, proto=socket.IPPROTO_ICMP)

repeat(lambda: stream(socket.create_connection((CLIENT, 7001))))
repeat(lambda: socket.create_connection((CLIENT, 7002), timeout=0.2))
repeat(lambda: udp.sendto(b"x", (CLIENT, 7003)))
repeat(lambda: ping.sendto(b"\x08\0\0\0\0\0\0\0", (CLIENT, 0)))
repeat(lambda: published_tcp.accept()[0].sendall(b"x"))
repeat(echo_datagram)
