#!/usr/bin/python3
"""The client of main.go on gRPC's C core: c_core.py NAME ADDRESS,... INTERVAL DEADLINE TTL

With its default settings, the channel stays with the first address that accepts a connection, and retries no call."""
import datetime
import os
import sys
import threading
import time

import grpc

PREFIX, PREFIX_END = b"/clients/", b"/clients0"
KEY = PREFIX + sys.argv[1].encode()
INTERVAL, DEADLINE, TTL = map(float, sys.argv[3:])
channel = grpc.insecure_channel("ipv4:" + sys.argv[2])


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat(timespec="milliseconds")


def report(kind, began, detail=""):
    os.write(1, f"{now()} {kind} {began} {detail}\n".encode())


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(*fields):
    """Returns a protobuf message whose fields are numbered from 1."""
    return b"".join(varint(n << 3) + varint(field) if isinstance(field, int) else varint(n << 3 | 2) + varint(len(field)) + field
                    for n, field in enumerate(fields, 1))


def split_varint(data):
    high, rest = (0, data[1:]) if data[0] < 128 else split_varint(data[1:])
    return high << 7 | data[0] & 127, rest


def decode(data):
    """Returns the values of a protobuf message, as a list for each field number."""
    fields, data = {}, memoryview(data)
    while data:
        tag, data = split_varint(data)
        value, data = split_varint(data)
        if tag & 7 == 2:
            value, data = data[:value], data[value:]
        fields.setdefault(tag >> 3, []).append(value)
    return fields


def call(method, message):
    return channel.unary_unary("/etcdserverpb." + method)(message, timeout=DEADLINE)


def stream(method, message, timeout=None):
    return map(decode, channel.unary_stream("/etcdserverpb." + method)(message, timeout=timeout))


def request(kind, method, message):
    began = now()
    try:
        call(method, message)
        report(kind, began)
    except grpc.RpcError as error:
        report("error", began, f"{kind} {error.details()}")


def watch():
    canceled, events, key_value, mod_revision, value = 4, 11, 2, 3, 5
    revision = 0
    while True:
        try:
            for response in stream("Watch/Watch", encode(encode(PREFIX, PREFIX_END, revision + 1))):
                for event in response.get(events, []):
                    pair = decode(decode(event)[key_value][0])
                    revision = pair[mod_revision][0]
                    report("watch", str(pair[value][0], "ascii"))
                if canceled in response:
                    break
        except grpc.RpcError as error:
            report("note", now(), f"the watch has ended: {error.details()}")
        time.sleep(INTERVAL)


def keep_lease():
    """Renews and retries as often as clientv3."""
    lease_id, time_left = 2, 3
    lease = decode(call("Lease/LeaseGrant", encode(int(TTL))))[lease_id][0]
    while True:
        try:
            for response in list(stream("Lease/LeaseKeepAlive", encode(lease), TTL / 3)):
                if time_left not in response:
                    return report("expired", now())
                report("renewed", now())
                time.sleep(TTL / 3)
        except grpc.RpcError as error:
            report("note", now(), f"a renewal has failed: {error.details()}")
            time.sleep(0.5)


def spawn(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


def abort(failure):
    """A thread that ended silently would look like a fault of the server."""
    sys.excepthook(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


threading.excepthook = abort
spawn(watch)
spawn(keep_lease)
while True:
    spawn(request, "put", "KV/Put", encode(KEY, now().encode()))
    time.sleep(INTERVAL / 2)
    spawn(request, "read", "KV/Range", encode(KEY))
    time.sleep(INTERVAL / 2)
