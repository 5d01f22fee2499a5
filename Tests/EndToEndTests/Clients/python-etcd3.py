# Runs a session of etcd3, which uses gRPC's C core, against a fresh server. Usage: python-etcd3.py PORT
# Prints the results, omitting values that differ between servers: IDs, terms, times and sizes.
import hashlib
import io
import itertools
import os
import re
import sys
import threading
import time

# The library's generated messages are too old for the native backend of current protobuf releases.
os.environ['PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION'] = 'python'
import etcd3
import grpc
from etcd3 import etcdrpc
from etcd3.client import KVMetadata
from google.protobuf import text_format
from google.protobuf.message import Message

port = int(sys.argv[1])
client = lambda **more: etcd3.client(host='127.0.0.1', port=port, timeout=10, **more)
db = client()
is_ = db.transactions

def shown(it):
    if isinstance(it, Message):
        text = text_format.MessageToString(it, as_one_line=True)
        text = re.sub(r'cluster_id: \d+ member_id: \d+ (revision: \d+ )?raft_term: \d+', r'\1', text)
        return re.sub(r'\b(ID|lease): -?\d+', r'\1: N', ' '.join(text.split()))
    if isinstance(it, KVMetadata):
        return 'created %d, modified %d, version %d, %s, store at %d' % (
            it.create_revision, it.mod_revision, it.version, 'leased' if it.lease_id else 'no lease', it.response_header.revision)
    if isinstance(it, etcd3.events.Event):
        return shown(it._event)
    if isinstance(it, grpc.RpcError):
        return '%s: %s' % (it.code().name, it.details())
    if isinstance(it, Exception):
        # The library discards the server's message, but it is still available as the exception's context.
        return ' <- '.join([type(it).__name__] + [shown(it.__context__)] * isinstance(it.__context__, grpc.RpcError))
    if isinstance(it, (list, tuple)):
        return '[' + ', '.join(shown(each) for each in it) + ']'
    return repr(it)

def say(name, action):
    try:
        seen = action()
        if hasattr(seen, '__next__'): seen = list(seen)
    except (grpc.RpcError, etcd3.exceptions.Etcd3Exception) as failure:
        seen = failure
    print(name, '->', shown(seen), flush=True)
    return seen

def soon(action):
    def run():
        time.sleep(0.3)
        action()
    threading.Thread(target=run).start()

say('status', lambda: (db.status().version[:2], db.status().leader.name, db.status().db_size > 0, db.status().raft_term > 0))
say('members', lambda: [(m.name, m.peer_urls == m.client_urls, list(m.client_urls) == ['http://127.0.0.1:%d' % port], list(m.active_alarms)) for m in db.members])

say('get of nothing', lambda: db.get('/a'))
say('put', lambda: db.put('/a', '1'))
say('put again', lambda: db.put('/a', '2', prev_kv=True))
say('get', lambda: db.get('/a'))
say('get from this member', lambda: db.get('/a', serializable=True))
say('answer to a get', lambda: db.get_response('/a'))
say('bytes', lambda: (db.put(b'/\x00\xff', b'\xff\x00'), db.get(b'/\x00\xff')))
say('no value', lambda: (db.put('/empty', ''), db.get('/empty')))
say('no key', lambda: db.put('', 'x'))
say('get without key', lambda: db.get(''))
say('too large', lambda: db.put('/large', b'x' * 1600000))
say('large', lambda: (db.put('/large', b'x' * 1500000), len(db.get('/large')[0])))
say('far too large', lambda: db.put('/large', b'x' * 3000000))
say('delete', lambda: db.delete('/large', return_response=True))
say('delete with the old one', lambda: db.delete('/a', prev_kv=True, return_response=True))
say('delete nothing', lambda: db.delete('/a'))

for key, value in [('/p/b', '2'), ('/p/a', '3'), ('/p/c', '1'), ('/p/a', '4'), ('/p_/a', 'x'), ('/pa', 'y')]: db.put(key, value)
for target in ['key', 'version', 'create', 'mod', 'value']:
    for order in [None, 'ascend', 'descend']:
        say('by %s, %s' % (target, order), lambda: [(value, at.key) for value, at in db.get_prefix('/p/', sort_target=target, sort_order=order)])
say('prefix', lambda: db.get_prefix_response('/p/'))
say('only keys', lambda: db.get_prefix('/p/', keys_only=True))
say('range', lambda: db.get_range('/p/a', '/p/c'))
say('range backwards', lambda: db.get_range('/p/c', '/p/a'))
say('everything', lambda: [at.key for _, at in db.get_all()])
say('delete prefix', lambda: db.delete_prefix('/p/'))

say('create', lambda: (db.put_if_not_exists('/c', 'one'), db.put_if_not_exists('/c', 'two')))
say('replace', lambda: (db.replace('/c', 'one', 'two'), db.replace('/c', 'one', 'three'), db.get('/c')))
for compare in [
    is_.version('/c') == 2, is_.version('/c') > 2, is_.version('/c') < 3, is_.version('/c') != 2, is_.create('/none') == 0, is_.mod('/none') > 0,
    is_.value('/none') == '', is_.value('/none') != 'x', is_.value('/c') > 'twn', is_.value('/c') < 'twn', is_.create('/c') == 1, is_.version('/none') == 0]:
    say('if %s %s %s' % (type(compare).__name__, compare.key, compare.op), lambda: db.transaction([compare], [is_.get('/c')], []))
say('all of them', lambda: db.transaction(
    [is_.version('/c') == 2], [is_.put('/d', '1', prev_kv=True), is_.get('/d'), is_.delete('/c', prev_kv=True), is_.get('/c'), is_.put('/e', '1')], []))
say('otherwise', lambda: db.transaction([is_.version('/c') == 2], [is_.put('/d', '2')], [is_.get('/d'), is_.get('/', range_end='0')]))
say('inside another', lambda: db.transaction(
    [], [is_.txn([is_.value('/d') == '1'], [is_.put('/d', '3'), is_.get('/d')], []), is_.txn([is_.value('/d') == '1'], [], [is_.get('/d')])], []))
say('nothing to do', lambda: db.transaction([], [], []))
say('one key twice', lambda: db.transaction([], [is_.put('/d', '1'), is_.put('/d', '2')], []))
say('put and delete', lambda: db.transaction([], [is_.put('/d', '1'), is_.delete('/', range_end='0')], []))
say('too many', lambda: db.transaction([], [is_.get('/%d' % n) for n in range(129)], []))
say('just enough', lambda: len(db.transaction([], [is_.put('/many/%d' % n, 'x') for n in range(128)], [])[1]))
say('no key inside', lambda: db.transaction([], [is_.put('', '1')], []))
say('delete many', lambda: db.delete_prefix('/many/'))

start = db.put('/w/a', '1').header.revision
db.put('/w/b', '2'); db.put('/w/a', '3'); db.delete('/w/a'); db.transaction([], [is_.put('/w/c', '4'), is_.put('/w/d', '5'), is_.delete('/w/b')], [])

def first(count, watched):
    events, cancel = watched
    late = threading.Timer(10, cancel)
    late.start()
    seen = list(itertools.islice(events, count))
    late.cancel()
    cancel()
    return seen

say('watch from the past', lambda: first(7, db.watch_prefix('/w/', start_revision=start)))
say('with what was before', lambda: first(3, db.watch('/w/a', start_revision=start, prev_kv=True)))
def answers():
    responses, cancel = db.watch_prefix_response('/w/', start_revision=start)
    seen = []
    while sum(count for _, count in seen) < 7:
        one = next(responses)
        seen.append((one.header.revision, len(one.events)))
    cancel()
    return seen
say('in answers', answers)
soon(lambda: db.put('/w/next', 'now'))
say('watch once', lambda: db.watch_once('/w/next', timeout=10))
say('watch in vain', lambda: db.watch_once('/w/never', timeout=0.5))
say('watch the future', lambda: db.watch_once('/w/next', timeout=0.5, start_revision=start + 1000))
soon(lambda: db.delete_prefix('/w/'))
say('watch a prefix once', lambda: db.watch_prefix_once_response('/w/', timeout=10).events)
heard = []
watches = [db.add_watch_prefix_callback('/w/%d' % n, lambda answer, n=n: heard.append((n, [e.value for e in answer.events]))) for n in range(5)]
db.cancel_watch(watches[3])
for n in range(5): db.put('/w/%d' % n, 'for %d' % n)
time.sleep(0.5)
say('many on one stream', lambda: sorted(heard))
for watch in watches: db.cancel_watch(watch)

lease = db.lease(100)
say('lease', lambda: (lease.ttl, lease.granted_ttl, 97 < lease.remaining_ttl <= 100, sorted(lease.keys)))
say('leased', lambda: (db.put('/l/b', '1', lease=lease), db.put('/l/a', '1', lease), db.get('/l/a'), sorted(lease.keys)))
say('let go', lambda: (db.put('/l/b', '1'), sorted(lease.keys)))
say('refresh', lambda: lease.refresh())
say('revoke', lambda: (lease.revoke(), db.get('/l/a'), db.get('/l/b')))
say('revoke again', lambda: lease.revoke())
say('put after it', lambda: db.put('/l/a', '1', lease))
say('refresh after it', lambda: lease.refresh())
say('ask after it', lambda: db.get_lease_info(lease.id))
say('own number', lambda: (db.lease(100, 77).id, db.get_lease_info(77).grantedTTL))
say('taken number', lambda: db.lease(100, 77))
say('too long', lambda: db.lease(9000000001))
short = db.lease(1)
say('shortest', lambda: short.ttl)
db.put('/l/short', 'x', short); db.put('/l/short2', 'x', short)
say('expiry', lambda: db.watch_prefix_once_response('/l/short', timeout=20).events)
say('expired', lambda: db.get('/l/short'))

lock, other = db.lock('one', ttl=30), client().lock('one', ttl=30)
say('lock', lambda: (lock.acquire(), lock.is_acquired(), other.is_acquired(), other.release()))
say('keep the lock', lambda: lock.refresh())
soon(lock.release)
# Emulates `acquire` on a held lock. The library's own code for that fails with current tenacity releases.
say('wait for the lock', lambda: db.watch_once(other.key, timeout=10))
say('have the lock', lambda: (other.acquire(), lock.is_acquired(), lock.release(), other.release()))

now = db.put('/z', '1').header.revision
say('compact', lambda: db.compact(now, physical=True))
say('compact before it', lambda: db.compact(now - 1))
say('compact again', lambda: db.compact(now))
say('compact the future', lambda: db.compact(now + 100))
say('watch what is gone', lambda: next(db.watch('/z', start_revision=start)[0]))
say('how much is gone', lambda: now - db.watch_once_response('/z', timeout=5, start_revision=start).compacted_revision)
say('watch what is left', lambda: first(1, db.watch('/z', start_revision=now, prev_kv=True)))
say('hash', lambda: db.hash() == db.hash())
say('defragment', lambda: db.defragment())
me = db.status().leader.id
say('alarms', lambda: [(a.alarm_type, a.member_id == me) for ask in (db.create_alarm, db.list_alarms) for a in ask(me)])
say('put in alarm', lambda: db.put('/z', '2'))
say('delete in alarm', lambda: db.delete('/z'))
say('disarm', lambda: (len(db.disarm_alarm(me)), list(db.list_alarms()), db.put('/z', '2').header.revision - now))
def snapshot():
    file = io.BytesIO()
    db.snapshot(file)
    file = file.getvalue()
    return len(file) > 10000, hashlib.sha256(file[:-32]).digest() == file[-32:]
say('snapshot', snapshot)
say('alarm for nobody', lambda: (len(db.create_alarm()), len(list(db.list_alarms()))))
say('put in it', lambda: db.put('/z', '3'))
say('disarm it', lambda: (len(db.disarm_alarm()), len(list(db.list_alarms()))))

def change(name, action):
    # etcd drops a membership change that immediately follows another.
    time.sleep(0.3)
    say(name, action)
change('add no member', lambda: db.add_member(['nonsense']))
change('add a known one', lambda: db.add_member(list(next(db.members).peer_urls)))
change('remove nobody', lambda: db.remove_member(1))
change('update nobody', lambda: db.update_member(1, ['http://127.0.0.1:1']))
change('update', lambda: (next(db.members).update(['http://127.0.0.1:1']), list(next(db.members).peer_urls)))

auth = etcdrpc.AuthStub(db.channel)
def user(name, *roles):
    auth.UserAdd(etcdrpc.AuthUserAddRequest(name=name, password='pw'))
    for role in roles: auth.UserGrantRole(etcdrpc.AuthUserGrantRoleRequest(user=name, role=role))
say('no users yet', lambda: client(user='root', password='pw'))
auth.RoleAdd(etcdrpc.AuthRoleAddRequest(name='root')); user('root', 'root')
auth.RoleAdd(etcdrpc.AuthRoleAddRequest(name='app'))
auth.RoleGrantPermission(etcdrpc.AuthRoleGrantPermissionRequest(name='app', perm={'permType': 'READWRITE', 'key': b'/app/', 'range_end': b'/app0'}))
user('alice', 'app')
say('enable', lambda: auth.AuthEnable(etcdrpc.AuthEnableRequest()))
say('nobody', lambda: db.get('/app/a'))
say('wrong', lambda: client(user='alice', password='no'))
def login(name):
    it = client(user=name, password='pw')
    # The library sends the token in two ways. Disable call credentials, which require TLS.
    it.call_credentials = it.watcher._credentials = None
    return it
alice, root = login('alice'), login('root')
say('alice', lambda: (alice.put('/app/a', '1'), alice.get('/app/a'), list(alice.get_prefix('/app/'))))
say('alice elsewhere', lambda: alice.get('/z'))
say('alice everywhere', lambda: alice.get_all())
say('alice in a transaction', lambda: alice.transaction([is_.version('/z') > 0], [is_.get('/app/a')], []))
say('alice watches', lambda: first(1, alice.watch('/app/a', start_revision=alice.get('/app/a')[1].mod_revision)))
say('alice compacts', lambda: alice.compact(now))
say('alice takes a snapshot', lambda: alice.snapshot(io.BytesIO()))
say('root', lambda: root.get('/z')[0])
say('disable', lambda: etcdrpc.AuthStub(root.channel).AuthDisable(etcdrpc.AuthDisableRequest(), metadata=root.metadata))
say('open again', lambda: db.get('/app/a'))
