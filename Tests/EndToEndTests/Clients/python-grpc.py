"""Sends hand-encoded messages with grpcio to the member whose port is the argument. Fails at the first wrong response."""
import sys

import grpc

channel = grpc.insecure_channel('127.0.0.1:' + sys.argv[1], compression=grpc.Compression.Gzip)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    return varint(number << 3 | 2) + varint(len(value)) + value


def call(method, request):
    return channel.unary_unary('/etcdserverpb.' + method)(request, timeout=120)


# grpcio compresses only messages that become shorter.
for value in (b'small ' * 20, b''.join(b'%d,' % number for number in range(200000))):
    call('KV/Put', field(1, b'k') + field(2, value))
    assert value in call('KV/Range', field(1, b'k'))

try:
    call('KV/Put', field(1, b'k') + field(2, bytes(20 << 20)))
    sys.exit('a message of 20 MiB was accepted')
except grpc.RpcError as error:
    assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and 'after decompression' in error.details(), error

watch = channel.stream_stream('/etcdserverpb.Watch/Watch')(iter([field(1, field(1, b'w' * 300))]), timeout=120)
next(watch)
call('KV/Put', field(1, b'w' * 300) + field(2, b'seen'))
assert b'seen' in next(watch)
watch.cancel()
