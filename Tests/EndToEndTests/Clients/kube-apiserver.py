# Reproduces the calls of kube-apiserver and checks for bugs known from other implementations of the etcd API.
# Usage: kube-apiserver.py PORT[,PORT...] [--without=1,14]
# The server must run with --experimental-watch-progress-notify-interval=1s (Kubernetes deployments use 5s).
# Prints one line per check, with the numbers of the bugs that it covers. Exits with a nonzero status if a check fails.
#
# Known bugs:
#  1. A progress notification precedes events that it covers.
#  2. A progress notification has no revision.
#  3. A watch that starts at a future revision gets no progress notification.
#  4. Concurrent responses on one stream corrupt each other.
#  5. Events are lost after a progress notification.
#  6. The revision goes backwards.
#  7. A revision becomes visible before earlier ones.
#  8. A revision is assigned twice.
#  9. Events are lost under load.
# 10. A list at a past revision has that revision in its header.
# 11. A list has the wrong count or start key.
# 12. Characters in keys act as wildcards.
# 13. A request affects or returns neighbouring keys.
# 14. Responses arrive for watches that were never created.
# 15. Keys-only lists are not supported.
# 16. The server compacts without being asked to.
# 17. A watch that starts at a compacted revision is mishandled.
# 18. prev_kv is missing or wrong.
# 19. gRPC limits are too low.
# 20. Disk space is not reclaimed.
# 21. The API is incomplete.
# 22. Counts are estimates.
import queue
import os
import random
import sys
import threading
import time
import urllib.request
from types import SimpleNamespace

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

ports = [int(port) for port in sys.argv[1].split(',')]
without = {int(number) for flag in sys.argv[2:] for number in flag.removeprefix('--without=').split(',')}
# The normal test run uses fewer objects and a shorter load than tools/soak.
is_soak = os.environ.get('ETCLITE_SOAK') == '1'
POD_COUNT, KIND_COUNT, LEASED_COUNT, COMPACTION_SECONDS = (10000, 300, 1000, 2) if is_soak else (2000, 60, 300, 1)
# Each watch has three threads, and one that waits for the interpreter's lock wakes up at this interval. At the default of 5 ms,
# hundreds of them starve every server on the host.
sys.setswitchinterval(1)

# The required subset of etcd's messages. They use proto2 field presence, so that a revision of 0 in a comparison is sent, as Go
# does.
MESSAGES = '''
ResponseHeader: cluster_id 1 uint64, member_id 2 uint64, revision 3 int64, raft_term 4 uint64
KeyValue: key 1 bytes, create_revision 2 int64, mod_revision 3 int64, version 4 int64, value 5 bytes, lease 6 int64
Event: type 1 int32, kv 2 KeyValue, prev_kv 3 KeyValue
RangeRequest: key 1 bytes, range_end 2 bytes, limit 3 int64, revision 4 int64, keys_only 8 bool, count_only 9 bool
RangeResponse: header 1 ResponseHeader, kvs 2 KeyValue*, more 3 bool, count 4 int64
RangeStreamResponse: range_response 1 RangeResponse
PutRequest: key 1 bytes, value 2 bytes, lease 3 int64
PutResponse: header 1 ResponseHeader, prev_kv 2 KeyValue
DeleteRangeRequest: key 1 bytes, range_end 2 bytes
DeleteRangeResponse: header 1 ResponseHeader, deleted 2 int64, prev_kvs 3 KeyValue*
RequestOp: request_range 1 RangeRequest, request_put 2 PutRequest, request_delete_range 3 DeleteRangeRequest
ResponseOp: response_range 1 RangeResponse, response_put 2 PutResponse, response_delete_range 3 DeleteRangeResponse
Compare: result 1 int32, target 2 int32, key 3 bytes, version 4 int64, mod_revision 6 int64
TxnRequest: compare 1 Compare*, success 2 RequestOp*, failure 3 RequestOp*
TxnResponse: header 1 ResponseHeader, succeeded 2 bool, responses 3 ResponseOp*
CompactionRequest: revision 1 int64, physical 2 bool
CompactionResponse: header 1 ResponseHeader
WatchCreateRequest: key 1 bytes, range_end 2 bytes, start_revision 3 int64, progress_notify 4 bool, prev_kv 6 bool
WatchCancelRequest: watch_id 1 int64
WatchProgressRequest:
WatchRequest: create_request 1 WatchCreateRequest, cancel_request 2 WatchCancelRequest, progress_request 3 WatchProgressRequest
WatchResponse: header 1 ResponseHeader, watch_id 2 int64, created 3 bool, canceled 4 bool, compact_revision 5 int64, cancel_reason 6 string, events 11 Event*
LeaseGrantRequest: TTL 1 int64, ID 2 int64
LeaseGrantResponse: header 1 ResponseHeader, ID 2 int64, TTL 3 int64, error 4 string
LeaseKeepAliveRequest: ID 1 int64
StatusRequest:
StatusResponse: header 1 ResponseHeader, version 2 string, dbSize 3 int64, dbSizeInUse 9 int64
DefragmentRequest:
DefragmentResponse: header 1 ResponseHeader
'''

def messages():
    file = descriptor_pb2.FileDescriptorProto(name='etcd.proto', syntax='proto2')
    kinds = descriptor_pb2.FieldDescriptorProto
    for line in MESSAGES.strip().split('\n'):
        name, _, fields = line.partition(':')
        message = file.message_type.add(name=name)
        for field in filter(None, fields.split(',')):
            called, number, kind = field.split()
            made = message.field.add(name=called, number=int(number), label=3 if kind.endswith('*') else 1)
            kind = kind.rstrip('*')
            if kind[0].isupper(): made.type, made.type_name = kinds.TYPE_MESSAGE, '.' + kind
            else: made.type = getattr(kinds, 'TYPE_' + kind.upper())
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    # Newer protobuf releases have only GetMessageClass.
    made = getattr(message_factory, 'GetMessageClass', None) or message_factory.MessageFactory(pool).GetPrototype
    return {m.name: made(pool.FindMessageTypeByName(m.name)) for m in file.message_type}

pb = SimpleNamespace(**messages())

# MARK: Reporting

failures = 0

def check(numbers, name, is_right, seen=''):
    global failures
    if without & set(numbers):
        return print('left out', numbers, name, flush=True)
    if not is_right: failures += 1
    print('ok      ' if is_right else 'FAILED  ', ','.join(map(str, numbers)) or '-', name, '' if is_right else '-> ' + str(seen)[:2000], flush=True)

def rejection(action):
    try:
        return action()
    except grpc.RpcError as error:
        return error.code().name, error.details()

# MARK: Calls

# The highest revision seen in any response. The response to a later request must not have a lower one.
newest = 0
backwards = []

def heard(before, answer):
    global newest
    if answer.header.revision < before: backwards.append((before, answer.header.revision))
    newest = max(newest, answer.header.revision)
    return answer

class Client:
    """One connection. kube-apiserver opens one per resource type."""
    def __init__(self, number=0):
        self.channel = grpc.insecure_channel('127.0.0.1:%d' % ports[number % len(ports)], [
            ('grpc.use_local_subchannel_pool', 1), ('grpc.max_receive_message_length', -1), ('grpc.max_send_message_length', -1),
            ('grpc.keepalive_time_ms', 30000), ('grpc.keepalive_timeout_ms', 10000)])
        write = lambda message: message.SerializeToString()
        unary = lambda path, answer: self.channel.unary_unary('/etcdserverpb.' + path, write, answer.FromString)
        self.range_, self.txn_, self.compact_ = unary('KV/Range', pb.RangeResponse), unary('KV/Txn', pb.TxnResponse), unary('KV/Compact', pb.CompactionResponse)
        self.put_, self.delete_ = unary('KV/Put', pb.PutResponse), unary('KV/DeleteRange', pb.DeleteRangeResponse)
        self.grant_, self.status_ = unary('Lease/LeaseGrant', pb.LeaseGrantResponse), unary('Maintenance/Status', pb.StatusResponse)
        self.defragment_ = unary('Maintenance/Defragment', pb.DefragmentResponse)
        self.stream_ = self.channel.unary_stream('/etcdserverpb.KV/RangeStream', write, pb.RangeStreamResponse.FromString)
        self.renew_ = self.channel.stream_stream('/etcdserverpb.Lease/LeaseKeepAlive', write)
        self.watch_ = self.channel.stream_stream('/etcdserverpb.Watch/Watch', write, pb.WatchResponse.FromString)

    def range(self, **request): return heard(newest, self.range_(pb.RangeRequest(**request), timeout=20))
    def get(self, key, **more): return self.range(key=key, limit=1, **more)
    def list(self, prefix, start=b'', **more): return self.range(key=start or prefix, range_end=end(prefix), **more)

    def txn(self, key, revision, then, otherwise=None):
        request = pb.TxnRequest(compare=[pb.Compare(result=0, target=2, key=key, mod_revision=revision)], success=[then], failure=otherwise and [otherwise])
        return heard(newest, self.txn_(request, timeout=20))

    def create(self, key, value, lease=0):
        return self.txn(key, 0, pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=lease)))

    def update(self, key, value, revision):
        return self.txn(key, revision, pb.RequestOp(request_put=pb.PutRequest(key=key, value=value)), pb.RequestOp(request_range=pb.RangeRequest(key=key)))

    def delete(self, key, revision):
        return self.txn(key, revision, pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=key)), pb.RequestOp(request_range=pb.RangeRequest(key=key)))

    def compact(self, version, revision):
        """Each kube-apiserver runs this every five minutes. The winner compacts to the revision of the previous round."""
        key = b'compact_rev_key'
        answer = heard(newest, self.txn_(pb.TxnRequest(
            compare=[pb.Compare(result=0, target=0, key=key, version=version)], success=[pb.RequestOp(request_put=pb.PutRequest(key=key, value=b'%d' % revision))],
            failure=[pb.RequestOp(request_range=pb.RangeRequest(key=key))]), timeout=20))
        if not answer.succeeded: return answer.responses[0].response_range.kvs[0].version, answer.header.revision
        if revision: self.compact_(pb.CompactionRequest(revision=revision), timeout=20)
        return version + 1, answer.header.revision

def end(prefix): return prefix[:-1] + bytes([prefix[-1] + 1])

class Watch:
    """One watch stream. Records all responses in order."""
    def __init__(self, client):
        self.answers, self.events, self.error, self.requests = [], [], None, queue.SimpleQueue()
        self.news = threading.Condition()
        self.reads = threading.Event()
        self.reads.set()
        self.call = client.watch_(iter(self.requests.get, None), metadata=[('hasleader', 'true')])
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        try:
            for answer in self.call:
                with self.news:
                    self.answers.append(answer)
                    self.events += answer.events
                    self.news.notify_all()
                self.reads.wait()
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.CANCELLED: self.error = error.details()

    def create(self, key, range_end=b'', start=0):
        self.requests.put(pb.WatchRequest(create_request=pb.WatchCreateRequest(
            key=key, range_end=range_end, start_revision=start, prev_kv=True, progress_notify=True)))
        return self

    def cancel(self, watch): self.requests.put(pb.WatchRequest(cancel_request=pb.WatchCancelRequest(watch_id=watch)))
    def progress(self): self.requests.put(pb.WatchRequest(progress_request=pb.WatchProgressRequest()))

    def wait(self, count, of=lambda answer: True, seconds=10):
        """Waits for `count` matching responses, or until the timeout, and returns the matching responses."""
        with self.news:
            self.news.wait_for(lambda: sum(1 for answer in self.answers if of(answer)) >= count, seconds)
            return [answer for answer in self.answers if of(answer)]

    def hear(self, count, seconds=10):
        """Waits for `count` events, or until the timeout. The server may batch them into responses in any way."""
        with self.news: self.news.wait_for(lambda: len(self.events) >= count, seconds)
        return self.events

    def close(self):
        self.requests.put(None)
        self.call.cancel()

is_progress = lambda answer: not (answer.events or answer.created or answer.canceled)

def overtaken(watch):
    """Returns the events that arrived after a progress notification that covers them."""
    told, found = {}, []
    for answer in watch.answers:
        if is_progress(answer): told[answer.watch_id] = max(told.get(answer.watch_id, 0), answer.header.revision)
        covered = max(told.get(answer.watch_id, 0), told.get(-1, 0))
        found += [(event.kv.key, event.kv.mod_revision, covered) for event in answer.events if event.kv.mod_revision <= covered]
    return found

# MARK: Single objects

one, other = Client(), Client(1)
say = lambda kv: (kv.key, kv.value, kv.version)
key = b'/registry/configmaps/default/a'

answer = one.get(key)
check([], 'a get of nothing tells the revision of the store', answer.header.revision == newest and not answer.kvs, answer)
made = one.create(key, b'1')
check([], 'create', made.succeeded and made.responses[0].HasField('response_put') and made.header.revision > answer.header.revision, made)
again = one.create(key, b'2')
check([], 'create again: rejected, with no word about what is there', not again.succeeded and not again.responses and again.header.revision == made.header.revision, again)
changed = other.update(key, b'2', made.header.revision)
conflict = one.update(key, b'3', made.header.revision)
there = conflict.responses[0].response_range
check([], 'update, and a conflict that tells what is there', changed.succeeded and not conflict.succeeded and list(map(say, there.kvs)) == [(key, b'2', 2)], conflict)
conflict = one.delete(key, made.header.revision)
gone = one.delete(key, changed.header.revision)
check([13], 'delete: its answer has a header', not conflict.succeeded and gone.succeeded and gone.responses[0].response_delete_range.HasField('header')
    and gone.responses[0].response_delete_range.deleted == 1, gone)
gone = one.delete(key, changed.header.revision)
check([13], 'delete again: nothing comes back', not gone.succeeded and not gone.responses[0].response_range.kvs, gone)

for name in [b'a', b'a/b', b'a_b', b'axb', b'a%', b'a%b', b'A', b'a\\b', b"a'b", b'ab']: one.create(b'/registry/x/' + name, name)
check([13], 'a get of a key does not see what is below it', [kv.value for kv in one.range(key=b'/registry/x/a').kvs] == [b'a'])
for name, wanted in [(b'a_', [b'a_b']), (b'a%', [b'a%', b'a%b']), (b'a/', [b'a/b']), (b'a\\', [b'a\\b'])]:
    seen = [kv.value for kv in one.list(b'/registry/x/' + name).kvs]
    check([12], 'no character of a prefix stands for others: ' + name.decode(), seen == wanted, seen)
seen = heard(newest, one.put_(pb.PutRequest(key=b'/bare', value=b'1'))).header.revision
check([13, 21], 'a put without a condition', one.get(b'/bare').kvs[0].mod_revision == seen)
answer = heard(newest, one.txn_(pb.TxnRequest(success=[pb.RequestOp(request_put=pb.PutRequest(key=b'/many/%d' % n, value=b'x')) for n in range(3)])))
seen = {kv.mod_revision for kv in one.list(b'/many/').kvs}
check([21], 'many keys in one change, at one revision', seen == {answer.header.revision}, seen)
seen = [one.list(b'/many/', count_only=True).count, one.delete_(pb.DeleteRangeRequest(key=b'/many/0', range_end=b'/many/2')).deleted, one.list(b'/many/', count_only=True).count]
check([22], 'counts are exact at once', seen == [3, 2, 1], seen)

# MARK: Single watches

now = one.get(key).header.revision
watch = Watch(one).create(b'/registry/w/', end(b'/registry/w/'), now + 1)
watch.wait(1)
watch.progress()
seen = watch.wait(1, is_progress, 5)
check([2, 3], 'progress for a watch that begins with the next revision', seen and seen[0].watch_id == -1 and seen[0].header.revision == now, seen)
first = one.create(b'/registry/w/a', b'1').header.revision
second = one.update(b'/registry/w/a', b'2', first).header.revision
third = one.delete(b'/registry/w/a', second).header.revision
seen = [(event.type, event.kv.mod_revision, event.HasField('prev_kv'), event.prev_kv.value) for event in watch.hear(3)]
check([18], 'what was there before comes with updates and deletions, and not with what is new',
    seen == [(0, first, False, b''), (0, second, True, b'1'), (1, third, True, b'2')], seen)
watch.cancel(0)
watch.cancel(0)
watch.cancel(4711)
one.create(b'/registry/w/b', b'1')
watch.create(b'/registry/w/', end(b'/registry/w/'), now + 1)
watch.wait(2, lambda answer: answer.created)
time.sleep(0.5)
seen = [answer.watch_id for answer in watch.answers if answer.canceled]
check([13, 14], 'one word about a watch that is cancelled, and none about one that never was', seen == [0], seen)
seen = {answer.watch_id for answer in watch.answers} - {-1, 0, 1}
check([14], 'no answer for a watch that nobody asked for', not seen, seen)
far = Watch(one).create(b'/registry/w/', end(b'/registry/w/'), newest + 2)
far.wait(1)
far.progress()
seen = far.wait(1, is_progress, 2.5)
check([3], 'no progress below the start revision minus one', not seen, seen)
newest = one.create(b'/elsewhere/far', b'1').header.revision
seen = far.wait(1, lambda answer: is_progress(answer) and answer.watch_id == -1, 5)
check([2, 3], 'the held progress request is answered when the start is reached', seen and seen[0].header.revision == newest, seen)
seen = far.wait(1, lambda answer: is_progress(answer) and answer.watch_id == 0, 5)
check([3], 'a quiet watch hears of progress by itself, also when it began in the future', seen and seen[0].header.revision == newest, seen)
early = Watch(one).create(b'/registry/w/', end(b'/registry/w/'), -1).create(b'/registry/w/', end(b'/registry/w/'), first)
early.hear(4)
time.sleep(1)
seen = [event.kv.mod_revision for answer in early.answers if answer.watch_id == 0 for event in answer.events]
check([14], 'a watch from before all time is cancelled, and takes nothing from others', early.answers[0].canceled and len(early.answers) < 10 and seen[:3] == [first, second, third]
    and len(seen) == 4, (len(early.answers), seen))
past = Watch(one).create(b'/registry/x/', end(b'/registry/x/'), 1)
past.progress()
past.hear(10)
past.wait(1, is_progress)
check([1], 'progress waits for the past', len(past.events) == 10 and not overtaken(past), [(len(answer.events), answer.header.revision) for answer in past.answers])
for watch in [watch, far, early, past]: watch.close()

# MARK: Thousands of objects

pods = b'/registry/pods/'
names = [b'%sdefault/pod-%05d' % (pods, n) for n in range(POD_COUNT)]
for at in range(0, len(names), 100):
    one.txn_(pb.TxnRequest(success=[pb.RequestOp(request_put=pb.PutRequest(key=name, value=name * 10)) for name in names[at:at + 100]]), timeout=20)

def pages(client, limit):
    """Lists in pages at the revision of the first page. Returns the revision, the objects and any violations."""
    objects, wrong, start, revision = [], [], b'', 0
    while True:
        before = newest
        answer = client.list(pods, start, limit=limit, revision=revision)
        if not revision: revision, whole = answer.header.revision, answer.count
        if answer.count != whole - len(objects): wrong.append(('count', answer.count, whole, len(objects)))
        if answer.header.revision < before: wrong.append(('header', answer.header.revision, before))
        if answer.more != (answer.count > len(answer.kvs)): wrong.append(('more', answer.more, answer.count))
        objects += answer.kvs
        if answer.count <= len(answer.kvs): break
        start = answer.kvs[-1].key + b'\0'
    keys = [kv.key for kv in objects]
    if keys != sorted(set(keys)) or len(keys) != whole: wrong.append(('keys', len(keys), whole))
    return revision, objects, wrong

revision, objects, wrong = pages(one, 500)
check([11, 22], 'a list of thousands in pages, with counts of what is left', [kv.key for kv in objects] == names and not wrong, (len(objects), wrong))
one.delete(names[0], objects[0].mod_revision)
answer = one.list(pods, revision=revision, limit=1)
check([10], 'a list of the past has the revision of today in its header', answer.header.revision == revision + 1 and answer.count == POD_COUNT, answer)
answer = one.list(pods, keys_only=True)
check([15], 'a list of keys', answer.count == len(answer.kvs) == POD_COUNT - 1 and not any(kv.value for kv in answer.kvs), answer.count)
answer = one.list(pods, names[POD_COUNT // 2], limit=10)
check([11], 'a list begins where it should', answer.count == POD_COUNT // 2 and answer.kvs[0].key == names[POD_COUNT // 2], answer.count)
seen = rejection(lambda: one.get(names[1], revision=newest + 1000))
check([], 'the future is rejected in the words that clients know', seen == ('OUT_OF_RANGE', 'etcdserver: mvcc: required revision is a future revision'), seen)

def streamed(**request):
    return [chunk.range_response for chunk in one.stream_(pb.RangeRequest(key=pods, range_end=end(pods), **request), timeout=20)]
seen = rejection(streamed)
if isinstance(seen, tuple):
    check([21], 'a list in one stream', False, seen)
else:
    check([21], 'a list in one stream', [kv.key for part in seen for kv in part.kvs] == names[1:] and 0 < len(seen[0].kvs) <= 10 and seen[-1].count == POD_COUNT - 1
        and seen[-1].header.revision == newest and not any(part.HasField('header') or part.count for part in seen[:-1]), [len(part.kvs) for part in seen])

# MARK: Combined load
# A connection and a watch per resource type, conflicting writers, long lists, progress requests, compaction and a lease.

class Kind:
    """A list of a prefix and a watch that continues from it, like kube-apiserver's watch cache."""
    def __init__(self, number, prefix):
        self.prefix, self.client = prefix, Client(number)
        listed = self.client.list(prefix)
        self.start, self.then = listed.header.revision, {kv.key: kv.mod_revision for kv in listed.kvs}
        # The revisions last seen by the writers. Conflicts reveal each other's changes.
        self.known = dict(self.then)
        self.keys = sorted(self.then) or [prefix + b'%d' % n for n in range(5)]
        self.watch = Watch(self.client).create(prefix, end(prefix), self.start + 1)

ledger, lists, compacted, troubles, restarts = [], [], [], [], 0
over = threading.Event()

def write(seed):
    dice = random.Random(seed)
    while not over.is_set():
        kind = pod if dice.random() < 0.2 else dice.choice(kinds)
        key = dice.choice(kind.keys)
        revision, value = kind.known.get(key, 0), b'%d ' % len(ledger) * 20
        is_end = revision and dice.random() < 0.3
        answer = kind.client.delete(key, revision) if is_end else kind.client.update(key, value, revision) if revision else kind.client.create(key, value)
        if answer.succeeded:
            kind.known[key] = 0 if is_end else answer.header.revision
            ledger.append((answer.header.revision, key, None if is_end else value))
        else:
            there = (answer.responses[0].response_range if revision else kind.client.get(key)).kvs
            kind.known[key] = there[0].mod_revision if there else 0

def read():
    global restarts
    client = Client()
    # On a slow host, every list may be interrupted by a compaction until the compactions stop.
    while not over.is_set() or not lists:
        try:
            revision, objects, wrong = pages(client, 500)
            lists.append((revision, {kv.key: kv.mod_revision for kv in objects}, wrong))
        except grpc.RpcError as error:
            # The list's revision was compacted before it finished, so the client starts over.
            if error.details() != 'etcdserver: mvcc: required revision has been compacted': raise
            restarts += 1

def compact():
    client, version, revision = Client(), 0, 0
    while not over.wait(COMPACTION_SECONDS):
        before = revision
        version, revision = client.compact(version, revision)
        if before: compacted.append(before)

def ask():
    while not over.wait(0.1):
        for watch in [joint, trail, pod.watch] + [kind.watch for kind in kinds[:10]]: watch.progress()

def lease():
    client = Client(2)
    number = client.grant_(pb.LeaseGrantRequest(TTL=15), timeout=20).ID
    for at in range(0, LEASED_COUNT, 100):
        # The lease must not expire before the last key is attached.
        list(client.renew_(iter([pb.LeaseKeepAliveRequest(ID=number)]), timeout=20))
        keys = [b'/registry/events/%d' % n for n in range(at, at + 100)]
        calls = [client.txn_.future(pb.TxnRequest(compare=[pb.Compare(result=0, target=2, key=key, mod_revision=0)], success=[
            pb.RequestOp(request_put=pb.PutRequest(key=key, value=b'x', lease=number))]), timeout=20) for key in keys]
        for key, call in zip(keys, calls): ledger.append((call.result().header.revision, key, b'x'))

def guarded(action, *arguments):
    def run():
        try:
            action(*arguments)
        except Exception as error:
            troubles.append((action.__name__, error.details() if isinstance(error, grpc.RpcError) else repr(error)))
    thread = threading.Thread(target=run)
    thread.start()
    return thread

kinds, pod = [Kind(n, b'/registry/kind-%03d/' % n) for n in range(KIND_COUNT)], Kind(1, pods)
joint, leased = Watch(Client(1)), Watch(Client(2)).create(b'/registry/events/', b'/registry/events0', newest + 1)
for kind in kinds[:20]: joint.create(kind.prefix, end(kind.prefix), kind.start + 1)
trail = Watch(Client()).create(b'compact_rev_key', start=newest + 1)
began = time.monotonic()
threads = [guarded(write, seed) for seed in range(6)] + [guarded(action) for action in [read, compact, ask, lease]]
while len(compacted) < (4 if is_soak else 2) and not troubles: time.sleep(0.1)
over.set()
for thread in threads: thread.join()
ledger.sort()
print('%d changes and %d lists in %.1f s, %d compactions, %d lists begun again' % (len(ledger), len(lists), time.monotonic() - began, len(compacted), restarts))
check([], 'every call was answered', not troubles, troubles)
check([8], 'no revision is given twice', len({revision for revision, _, _ in ledger}) == len(ledger))
check([6], 'no answer is older than one that came before it was asked for', not backwards, backwards[:5])

def complaints(kind):
    wanted = [change for change in ledger if change[1].startswith(kind.prefix) and change[0] > kind.start]
    events, there = kind.watch.hear(len(wanted)), dict(kind.then)
    seen = [(event.kv.mod_revision, event.kv.key, None if event.type else event.kv.value) for event in events]
    if seen != wanted:
        at = next((n for n, pair in enumerate(zip(seen, wanted)) if pair[0] != pair[1]), min(len(seen), len(wanted)))
        return kind.prefix, len(seen), len(wanted), seen[at:at + 2], wanted[at:at + 2], kind.watch.error
    for event in events:
        # Every event except a create has a prev_kv.
        if event.prev_kv.mod_revision != there.get(event.kv.key, 0): return kind.prefix, 'previous', event
        there[event.kv.key] = 0 if event.type else event.kv.mod_revision
found = list(filter(None, map(complaints, kinds + [pod])))
check([5, 9], 'all watches have heard of everything, once and in its order, with what was there before', not found, (len(found), found[:2]))
wanted = [[change for change in ledger if change[1].startswith(kind.prefix) and change[0] > kind.start] for kind in kinds[:20]]
events = joint.hear(sum(map(len, wanted)))
seen = [[(event.kv.mod_revision, event.kv.key, None if event.type else event.kv.value) for event in events if event.kv.key.startswith(kind.prefix)] for kind in kinds[:20]]
check([5, 9], 'so have twenty that share a stream', seen == wanted, [(len(a), len(b)) for a, b in zip(seen, wanted) if a != b])
streams = [joint, pod.watch, leased, trail] + [kind.watch for kind in kinds]
seen = [len(list(filter(is_progress, watch.answers))) for watch in streams[:2]]
check([4], 'no stream has broken, and questions about progress are answered', not any(watch.error for watch in streams) and all(seen), (seen, [watch.error for watch in streams if watch.error]))
found = [late for watch in streams for late in overtaken(watch)]
check([1], 'no event comes behind a word of progress that covers it', not found, (len(found), found[:3]))
check([2], 'no progress without a revision', all(answer.header.revision > 0 for watch in streams for answer in watch.answers if is_progress(answer)))

state, changes, found = dict(pod.then), [change for change in ledger if change[1].startswith(pods)], []
for revision, objects, wrong in sorted(lists, key=lambda it: it[0]):
    while changes and changes[0][0] <= revision:
        at, key, value = changes.pop(0)
        if value is None: state.pop(key, None)
        else: state[key] = at
    if wrong or objects != state: found.append((revision, wrong, sorted(set(objects.items()) ^ set(state.items()))[:4]))
check([7, 11, 22], 'each long list is the state of one revision, with exact counts', lists and not found, (len(found), len(lists), found[:2]))

seen = [int(event.kv.value) for event in trail.hear(len(compacted) + 1)]
check([16], 'what is compacted can be read as it was written', seen == [0] + compacted, (seen, compacted))
gone = 'OUT_OF_RANGE', 'etcdserver: mvcc: required revision has been compacted'
seen = rejection(lambda: one.get(b'/bare', revision=compacted[-1]).count), rejection(lambda: one.get(b'/bare', revision=compacted[-1] - 1))
check([16], 'the past is kept from there on, and nobody else has compacted', seen == (1, gone), seen)
late = Watch(one).create(pods, end(pods), compacted[-1] - 1)
late.wait(2)
seen = [(answer.created, answer.canceled, answer.compact_revision) for answer in late.answers]
check([17], 'a watch that begins in what is gone is made and ended', seen == [(True, False, 0), (False, True, compacted[-1])], seen)

events = leased.hear(2 * LEASED_COUNT, 30)
seen = [event.type for event in events], {event.kv.mod_revision for event in events[LEASED_COUNT:]}, {event.HasField('prev_kv') for event in events[LEASED_COUNT:]}
check([21], 'all objects of one lease go at one revision', seen[0] == [0] * LEASED_COUNT + [1] * LEASED_COUNT and len(seen[1]) == 1 and seen[2] == {True}, (len(events), seen[1:]))

# MARK: Limits and space

many = [Watch(one).create(b'/registry/streams') for _ in range(150)]
for watch in many: watch.wait(1)
one.create(b'/registry/streams', b'x')
check([19], 'more than a hundred streams on one connection', {len(watch.hear(1)) for watch in many} == {1},
    [(len(watch.answers), watch.error) for watch in many if len(watch.events) != 1][:5])
for n in range(6): one.create(b'/registry/limits/%d' % n, bytes(1000000))
check([19], 'an answer of six million bytes', sum(len(kv.value) for kv in one.list(b'/registry/limits/').kvs) == 6000000)
slow = Watch(one).create(b'/registry/slow', start=newest + 1)
slow.wait(1)
slow.reads.clear()
for n in range(20):
    one.put_(pb.PutRequest(key=b'/registry/slow', value=bytes(1000000)), timeout=20)
    slow.progress()
time.sleep(0.5)
slow.reads.set()
seen = [event.kv.version for event in slow.hear(20, 30)], slow.wait(1, is_progress), overtaken(slow)
check([2, 5], 'who reads late gets all of it, and then hears of progress', seen[0] == list(range(1, 21)) and seen[1] and not seen[2] and not slow.error,
    (seen[0], len(seen[1]), seen[2], slow.error))
for watch in many + streams + [late, slow]: watch.close()

# A call without a request message, and a stalled snapshot download while another client requests a backup.
plain = lambda message: message
empty = one.channel.stream_unary('/etcdserverpb.KV/Range', plain, plain)
seen = rejection(lambda: empty(iter([]), timeout=10))
check([], 'a call without a message gets its answer', seen[0] == 'INTERNAL', seen)
stuck = one.channel.unary_stream('/etcdserverpb.Maintenance/Snapshot', plain, plain)(b'')
next(stuck)
with urllib.request.urlopen('http://127.0.0.1:%d/etclite/backup' % ports[0], timeout=40) as answer: seen = len(answer.read())
check([], 'who takes a backup and stops reading makes place for others', seen > 1000000, seen)
stuck.cancel()

space = lambda: one.status_(pb.StatusRequest(), timeout=20)
for n in range(30 if is_soak else 5): one.put_(pb.PutRequest(key=b'/registry/limits/0', value=bytes(1000000)))
before = space()
one.delete_(pb.DeleteRangeRequest(key=b'/registry/', range_end=b'/registry0'), timeout=20)
one.compact_(pb.CompactionRequest(revision=one.get(b'/bare').header.revision, physical=True), timeout=20)
time.sleep(0.5)
between = space()
one.defragment_(pb.DefragmentRequest(), timeout=60)
after = space()
seen = [(it.dbSize, it.dbSizeInUse) for it in (before, between, after)]
check([20], 'space comes back while the server runs', between.dbSizeInUse < before.dbSizeInUse / 2 and after.dbSize < before.dbSize / 2, seen)

print('%d failed' % failures)
sys.stdout.flush()
# Skip interpreter shutdown: the library's threads would wait for streams that no longer exist.
os._exit(failures > 0)
