# Runs a session of etcd3gw, OpenStack's client for the JSON gateway, against a fresh server. Usage: python-etcd3gw.py PORT
# Prints the results, omitting values that differ between servers: IDs, terms, times and sizes.
import base64
import itertools
import json
import re
import sys
import threading
import time

import etcd3gw
import requests
from etcd3gw.exceptions import Etcd3Exception
from etcd3gw.lease import Lease

port = int(sys.argv[1])
db = etcd3gw.client(host='127.0.0.1', port=port, timeout=10)
text = lambda it: base64.b64encode(it.encode() if isinstance(it, str) else it).decode()

def shown(it):
    it = json.dumps(it, default=repr, sort_keys=True)
    it = re.sub(r'"(cluster_id|member_id|raft_term|ID|lease|leader|memberID)": "-?\d+"', r'"\1": "N"', it)
    return it.replace('"cluster_id": "N", "member_id": "N", "raft_term": "N"', '...').replace('127.0.0.1:%d' % port, 'SERVER')

def say(name, action):
    try:
        seen = action()
    except Etcd3Exception as failure:
        seen = type(failure).__name__, failure.args, failure.detail_text
    print(name, '->', shown(seen), flush=True)

def soon(action):
    def run():
        time.sleep(0.3)
        action()
    threading.Thread(target=run).start()

call = lambda path, **body: db.post(db.get_url(path), json=body)

say('path', lambda: db.api_path)
say('status', lambda: sorted(db.status()))
say('members', lambda: [{**member, 'peerURLs': len(member['peerURLs'])} for member in db.members()])

say('get of nothing', lambda: db.get('/a'))
say('put', lambda: (db.put('/a', '1'), db.put('/a', '2'), db.get('/a'), db.get('/a', metadata=True)))
say('put, as the server says it', lambda: call('/kv/put', key=text('/a'), value=text('3'), prev_kv=True))
say('get, as the server says it', lambda: call('/kv/range', key=text('/a')))
say('other spellings', lambda: call('/kv/range', key=text('/a'), rangeEnd=text('/b'), sortOrder='DESCEND', sort_target=3, limit='5', countOnly=False))
say('bytes', lambda: (db.put(b'/\x00\xff', b'\xff\x00<&>\xe2\x80\xa8'), db.get(b'/\x00\xff')))
say('no value', lambda: (db.put('/empty', ''), db.get('/empty', metadata=True)))
say('no key', lambda: db.put('', 'x'))
say('too large', lambda: db.put('/large', b'x' * 1600000))
say('large', lambda: (db.put('/large', b'x' * 1500000), len(db.get('/large')[0])))
say('delete', lambda: (db.delete('/large'), db.delete('/large')))
say('delete, as the server says it', lambda: call('/kv/deleterange', key=text('/a'), prev_kv=True))

for key, value in [('/p/b', '2'), ('/p/a', '3'), ('/p/c', '1'), ('/p/a', '4'), ('/p_/a', 'x'), ('/pa', 'y')]: db.put(key, value)
for target in ['key', 'version', 'create', 'mod', 'value']:
    for order in [None, 'ascend', 'descend']:
        say('by %s, %s' % (target, order), lambda: [(value, at['key']) for value, at in db.get_prefix('/p/', order, target)])
below = dict(key='/p/', metadata=True, range_end='/p0')
say('prefix', lambda: db.get(**below))
say('limit', lambda: call('/kv/range', key=text('/p/'), range_end=text('/p0'), limit=2))
say('old revision', lambda: db.get(**below, revision=8))
say('only keys', lambda: db.get(**below, keys_only=True, serializable=True))
say('only the count', lambda: call('/kv/range', key=text('/p/'), range_end=text('/p0'), count_only=True))
say('by revision', lambda: [len(db.get(**below, **{name: 10})) for name in ['min_mod_revision', 'max_mod_revision', 'min_create_revision', 'max_create_revision']])
say('by revision, count', lambda: call('/kv/range', key=text('/p/'), range_end=text('/p0'), min_mod_revision=11))
say('everything', lambda: [at['key'] for _, at in db.get_all()])
say('the future', lambda: db.get('/p/a', revision=1000))
say('delete prefix', lambda: (db.delete_prefix('/p/'), db.delete_prefix('/p/')))

say('create', lambda: (db.create('/c', 'one'), db.create('/c', 'two')))
say('replace', lambda: (db.replace('/c', 'one', 'two'), db.replace('/c', 'one', 'three'), db.get('/c')))
put = lambda key, value, **more: {'request_put': {'key': text(key), 'value': text(value), **more}}
get = lambda key, **more: {'requestRange': {'key': text(key), **more}}
delete = lambda key, **more: {'request_delete_range': {'key': text(key), **more}}
version = lambda key, is_, than: {'key': text(key), 'target': 'VERSION', 'result': is_, 'version': than}
say('all of it', lambda: db.transaction({'compare': [version('/c', 'GREATER', 1)], 'success': [put('/d', '1', prev_kv=True), get('/d'), delete('/c'), get('/c')]}))
say('otherwise', lambda: db.transaction({'compare': [version('/c', 'NOT_EQUAL', 0)], 'failure': [
    {'request_txn': {'compare': [{'key': text('/d'), 'target': 'LEASE', 'lease': '0'}], 'success': [put('/e', '2')]}}, get('/', range_end=text('0'), limit=1)]}))
say('nothing to do', lambda: db.transaction({}))
say('one key twice', lambda: db.transaction({'success': [put('/d', '1'), put('/d', '2')]}))
say('too many', lambda: db.transaction({'success': [get('/%d' % n) for n in range(129)]}))
say('range in a condition', lambda: db.transaction({'compare': [{'key': text('/'), 'range_end': text('0'), 'target': 'MOD', 'result': 'LESS', 'mod_revision': 1000}]}))

start = int(call('/kv/put', key=text('/w/a'), value=text('1'))['header']['revision'])
db.put('/w/b', '2'); db.put('/w/a', '3'); db.delete('/w/a')
db.transaction({'success': [put('/w/c', '4'), put('/w/d', '5'), delete('/w/b')]})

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
say('only deletions', lambda: first(2, db.watch_prefix('/w/', start_revision=start, filters=['NOPUT'])))
say('only what is put', lambda: first(5, db.watch_prefix('/w/', start_revision=start, filters=['NODELETE'])))
soon(lambda: db.put('/w/next', 'now'))
say('watch once', lambda: db.watch_once('/w/next', timeout=10))
say('watch in vain', lambda: db.watch_once('/w/never', timeout=0.5))
def busy():
    watched = db.watch_prefix('/w/many/')
    for n in range(200): db.put('/w/many/%d' % n, str(n))
    return [event['kv']['value'] for event in first(200, watched)] == [b'%d' % n for n in range(200)]
say('many, one after the other', busy)
def lines(*requests_, count):
    with requests.post(db.get_url('/watch'), data=''.join(json.dumps(r) for r in requests_), stream=True, timeout=10) as answer:
        seen = [answer.status_code, answer.headers['content-type']]
        for line in answer.iter_lines():
            seen.append(json.loads(line))
            if len(seen) == count + 2: return seen
watching = lambda key, **more: {'create_request': {'key': text(key), **more}}
say('watch, as the server says it', lambda: lines(watching('/w/a', start_revision=start), count=2))
say('watch the future', lambda: lines(watching('/w/a', start_revision=10000), count=1))
say('no such range', lambda: lines(watching('/w/b', range_end=text('/w/a')), count=1))

lease = db.lease(100)
say('lease', lambda: (97 < lease.ttl() <= 100, sorted(lease.keys())))
say('leased', lambda: (db.put('/l/b', '1', lease=lease), db.create('/l/a', '1', lease), db.get('/l/a', metadata=True), sorted(lease.keys())))
say('refresh', lambda: lease.refresh())
say('keep alive, as the server says it', lambda: call('/lease/keepalive', ID=lease.id))
say('all leases', lambda: call('/lease/leases'))
say('revoke', lambda: (lease.revoke(), db.get_all()[-1][1]['key']))
say('revoke again', lambda: lease.revoke())
say('put after it', lambda: db.put('/l/a', '1', lease))
say('refresh after it', lambda: lease.refresh())
say('ask after it', lambda: call('/lease/timetolive', ID=lease.id, keys=True))
say('taken number', lambda: [call('/lease/grant', ID=77, TTL=100) for _ in range(2)])
short = Lease(int(call('/lease/grant', TTL='1')['ID']), db)
db.put('/l/short', 'x', short); db.put('/l/short2', 'x', short)
say('expiry', lambda: first(2, db.watch_prefix('/l/short')))
say('expired', lambda: (db.get('/l/short'), short.refresh(), short.ttl()))

lock, other = db.lock('one', ttl=30), db.lock('one', ttl=30)
say('lock', lambda: (lock.acquire(), lock.is_acquired(), other.acquire(), other.is_acquired(), lock.refresh()))
say('unlock', lambda: (other.release(), lock.release(), other.acquire(), other.release()))
say("the server's own lock", lambda: re.sub('/[0-9a-f]+$', '/N', base64.b64decode(call('/lock/lock', name=text('two'), lease=77)['key']).decode()))
say('election', lambda: [sorted(call('/election/campaign', name=text('e'), lease=77, value=text('me'))['leader']), call('/election/leader', name=text('e'))['kv']['value']])
say('no leader', lambda: call('/election/leader', name=text('nobody')))

now = int(call('/kv/put', key=text('/z'), value=text('1'))['header']['revision'])
say('compact', lambda: call('/kv/compaction', revision=now, physical=True))
say('compact again', lambda: call('/kv/compaction', revision=now))
say('compact the future', lambda: call('/kv/compaction', revision=now + 100))
say('get what is gone', lambda: db.get('/z', revision=start))
say('watch what is gone', lambda: lines(watching('/z', start_revision=start), count=2))
full = dict(memberID=db.status()['leader'], alarm='NOSPACE')
say('alarm', lambda: (call('/maintenance/alarm', action='ACTIVATE', **full), call('/maintenance/alarm')))
say('put in alarm', lambda: db.put('/z', '2'))
say('disarm', lambda: (call('/maintenance/alarm', action='DEACTIVATE', **full), call('/maintenance/alarm')))

def raw(path, body, method='POST'):
    answer = requests.request(method, db.get_url(path), data=body, timeout=10)
    kind = answer.headers.get('content-type')
    if kind != 'application/json': return answer.status_code, kind, answer.text
    # The wording of a parse error depends on the server's JSON parser, so it is omitted.
    return answer.status_code, {name: value for name, value in answer.json().items() if name not in ('error', 'message')}
say('no JSON', lambda: raw('/kv/range', 'key'))
say('half of it', lambda: raw('/kv/range', '{"key":"Lw=='))
say('no base64', lambda: raw('/kv/range', '{"key":"*"}'))
say('no number', lambda: raw('/kv/range', '{"key":"Lw==","limit":"many"}'))
say('no such enum', lambda: raw('/kv/range', '{"key":"Lw==","sort_order":"SIDEWAYS"}'))
say('no such target', lambda: raw('/kv/txn', '{"compare":[{"key":"Lw==","target":"Mod","mod_revision":"7"}],"success":[{"request_put":{"key":"Lw=="}}]}'))
say('unknown field', lambda: raw('/kv/range', '{"key":"Lw==","nosuch":1}'))
say('nothing', lambda: raw('/kv/range', ''))
say('no such path', lambda: raw('/kv/nosuch', '{}'))
say('GET', lambda: raw('/kv/range', None, 'GET'))

for name, body in [
    ('role/add', dict(name='root')), ('user/add', dict(name='root', password='pw')), ('user/grant', dict(user='root', role='root')), ('role/add', dict(name='app')),
    ('role/grant', dict(name='app', perm=dict(permType='READWRITE', key=text('/app/'), range_end=text('/app0')))), ('user/add', dict(name='alice', password='pw')),
    ('user/grant', dict(user='alice', role='app')), ('role/get', dict(role='app')), ('user/list', {}), ('enable', {}), ('status', {})]:
    say('auth/' + name, lambda: call('/auth/' + name, **body))
say('nobody', lambda: db.get('/app/a'))
say('wrong', lambda: call('/auth/authenticate', name='alice', password='no'))
def login(name):
    session = requests.Session()
    session.headers['Authorization'] = call('/auth/authenticate', name=name, password='pw')['token']
    return etcd3gw.client(host='127.0.0.1', port=port, timeout=10, session=session)
alice, root = login('alice'), login('root')
say('alice', lambda: (alice.put('/app/a', '1'), alice.get('/app/a')))
say('alice elsewhere', lambda: alice.get('/z'))
say('alice watches', lambda: first(1, alice.watch('/app/a', start_revision=now + 1)))
say('no token', lambda: etcd3gw.client(host='127.0.0.1', port=port, session=(lambda s: (s.headers.update(Authorization='x'), s)[1])(requests.Session())).get('/z'))
say('disable', lambda: root.post(db.get_url('/auth/disable'), json={}))
say('open again', lambda: db.get('/app/a'))
