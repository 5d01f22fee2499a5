# Runs a session of etcd-client-py, a binding of Rust's etcd-client, against a fresh server. Usage: python-etcd-client.py PORT
# Prints the results, omitting values that differ between servers: IDs, terms and times.
import asyncio
import os
import re
import sys

import etcd_client
from etcd_client import Client, Compare, CompareOp, CondVar, ConnectOptions, EtcdLockOption, Txn, TxnOp

url = 'http://127.0.0.1:' + sys.argv[1]
client = Client([url], ConnectOptions().with_connect_timeout(5).with_timeout(30))

def shown(it):
    if isinstance(it, (list, tuple)):
        return '[' + ', '.join(shown(each) for each in it) + ']'
    if isinstance(it, etcd_client.WatchEvent):
        return '%s %r %r, was %r' % (it.event, bytes(it.key), bytes(it.value), it.prev_value)
    # The library returns keys and values as lists of integers.
    text = re.sub(r'\[(\d+(?:, \d+)*)\]', lambda m: repr(bytes(int(n) for n in m[1].split(', '))), repr(it))
    return re.sub(r'(cluster_id|member_id|raft_term|lease): [1-9]\d*', r'\1: N', text)

# Actions are passed as functions because the library's futures start running when they are created.
async def say(name, *actions):
    seen = []
    for action in actions:
        try:
            seen.append(shown(await action()))
        except (etcd_client.ClientError, asyncio.TimeoutError) as failure:
            seen.append(type(failure).__name__ + ' ' + repr(failure.args))
    print(name, '->', ', '.join(seen), flush=True)

async def main():
    async with client.connect() as db:
        await say('get of nothing', lambda: db.get(b'/a'), lambda: db.get_prefix(b'/a'), lambda: db.keys_prefix(b'/a'))
        await say('put', lambda: db.put(b'/a', b'1'), lambda: db.get(b'/a'), lambda: db.put(b'/a', b''), lambda: db.get(b'/a'))
        await say('no key', lambda: db.put(b'', b'1'), lambda: db.delete(b''))
        await say('too large', lambda: db.put(b'/large', bytes(1600000)))
        await say('bytes', lambda: db.put(b'/\x00\xff', b'\xff\x00'), lambda: db.get(b'/\x00\xff'))
        for key in [b'/p/b', b'/p/a', b'/p_/c', b'/p/c/d', b'/pa']: await db.put(key, key[::-1])
        await say('prefix', lambda: db.get_prefix(b'/p/'), lambda: db.keys_prefix(b'/p/'))
        await say('delete', lambda: db.delete(b'/p/a'), lambda: db.delete(b'/p/a'), lambda: db.keys_prefix(b'/p'), lambda: db.delete_prefix(b'/p'), lambda: db.keys_prefix(b''))

        await db.put(b'/t', b'one')
        for name, compare in [
            ('value', Compare.value(b'/t', CompareOp.EQUAL, b'one')), ('version', Compare.version(b'/t', CompareOp.GREATER, 1)),
            ('created', Compare.create_revision(b'/none', CompareOp.EQUAL, 0)), ('modified', Compare.mod_revision(b'/t', CompareOp.LESS, 3)),
            ('lease', Compare.lease(b'/t', CompareOp.NOT_EQUAL, 0)), ('prefix', Compare.version(b'/', CompareOp.GREATER, 0).with_prefix())]:
            await say('if ' + name, lambda: db.txn(Txn().when([compare])))
        inner = TxnOp.txn(Txn().when([Compare.value(b'/t', CompareOp.EQUAL, b'two')]).and_then([TxnOp.get(b'/t')]).or_else([TxnOp.delete(b'/v')]))
        await say('transaction', lambda: db.txn(Txn().and_then([TxnOp.put(b'/t', b'two'), TxnOp.get(b'/t'), inner, TxnOp.put(b'/u', b'1')])))
        await say('otherwise', lambda: db.txn(Txn().when([Compare.version(b'/t', CompareOp.EQUAL, 0)]).or_else([TxnOp.delete(b'/t'), TxnOp.get(b'/t')])))
        await say('one key twice', lambda: db.txn(Txn().and_then([TxnOp.put(b'/t', b'1'), TxnOp.put(b'/t', b'2')])))

        async def watch(count, open_, *changes):
            ready, seen = CondVar(), []
            async def listen():
                async for event in open_(ready_event=ready):
                    seen.append(event)
                    if len(seen) == count: return
            listening = asyncio.create_task(listen())
            await ready.wait()
            for change in changes: await change()
            await asyncio.wait_for(listening, 20)
            return seen
        await say('watch', lambda: watch(3, lambda **more: db.watch(b'/w', **more),
            lambda: db.put(b'/w', b'1'), lambda: db.put(b'/w2', b'x'), lambda: db.put(b'/w', b'2'), lambda: db.delete(b'/w')))
        await say('watch a prefix', lambda: watch(3, lambda **more: db.watch_prefix(b'/w', **more),
            lambda: db.put(b'/w', b'1'), lambda: db.put(b'/w2', b'x'), lambda: db.delete_prefix(b'/w')))
        await say('watch once', lambda: watch(1, lambda **more: db.watch(b'/w', once=True, **more), lambda: db.put(b'/w', b'1'), lambda: db.put(b'/w', b'2')))

        # The library does not expose the ID of a new lease.
        await say('leases', lambda: db.lease_grant(100), lambda: db.lease_grant(9000000001), lambda: db.lease_revoke(4711), lambda: db.lease_time_to_live(4711), lambda: db.lease_keep_alive(4711))

        order, held = [], asyncio.Event()
        async def holder(name, hold, **options):
            async with client.with_lock(EtcdLockOption(lock_name=b'one', **options)) as db:
                order.append(name)
                held.set()
                await db.put(b'/holder', name.encode())
                await asyncio.sleep(hold)
                order.append(name + ' leaves')
        async def contend():
            first = asyncio.create_task(holder('first', 1.5))
            await held.wait()
            try:
                await holder('hasty', 0, timeout=0.5)
            except Exception as failure:
                order.append(type(failure).__name__)
            await asyncio.gather(first, holder('second', 0, ttl=5))
            return order
        await say('lock', lambda: contend(), lambda: db.get(b'/holder'), lambda: db.keys_prefix(b'one'))

    try:
        async with Client(['http://127.0.0.1:1']).connect(ConnectOptions().with_connect_timeout(1)) as db:
            await db.get(b'/a')
    except etcd_client.ClientError as failure:
        print('nobody there ->', type(failure).__name__)

asyncio.run(main())
# The library's threads occasionally abort the process during interpreter shutdown, so skip it.
sys.stdout.flush()
os._exit(0)
