package main

// The cases of the service Watch.

// Field numbers of WatchCreateRequest and WatchResponse.
const (
	startRevisionField, watchIDField         = 3, 7
	createdField, canceledField, eventsField = 3, 4, 11
)

// Fields of WatchCreateRequest.
var noDeletions, watchPrevious, fragments = option(5, 1), option(6, 1), option(8, 1)

func watchSuite() suite {
	return suite{"Watch", 1, withChangedKeys(1, smallBytes), []operation{
		{"from an old revision", scan(1), catchUp()},
		{"from an old revision, prev_kv", scan(1), catchUp(watchPrevious)},
		{"from an old revision, filter and fragment", scan(1), catchUp(noDeletions, fragments)},
		{"create and cancel", scan(5), func(s *subject) action {
			stream := s.open(s.connection(0), "Watch/Watch")
			return func(_, _ int) {
				createWatches(stream, s.items, s.key)
				stream.askMany(s.items, func(n int) message { return cancellation(n + 1) }, isCanceled)
			}
		}},
		{"progress", serial, func(s *subject) action {
			stream := s.open(s.connection(0), "Watch/Watch")
			createWatches(stream, 1, s.key)
			// etcd does not answer before the revision at which the watch starts.
			revision := s.do("KV/Put", encode("other", "key")).revision()
			return func(_, _ int) { check(stream.ask(option(3, "")).revision() == revision, "wrong progress") }
		}},
		{"a put for one of many watches", serial, func(s *subject) action {
			stream := s.open(s.connection(0), "Watch/Watch")
			createWatches(stream, s.size/5, s.key)
			return func(_, n int) { putAndReceive(s, stream, s.key(n%(s.size/5)), 1) }
		}},
		{"a put for all watches", scan(5), func(s *subject) action {
			stream := s.open(s.connection(0), "Watch/Watch")
			createWatches(stream, s.items, func(int) string { return "watched" })
			return func(_, _ int) { putAndReceive(s, stream, "watched", s.items) }
		}},
	}}
}

func isCreated(response message) bool {
	return response.number(createdField) == 1 && !isCanceled(response)
}

func isCanceled(response message) bool { return response.number(canceledField) == 1 }

func cancellation(id int) message { return encode(nil, encode(id)) }

// createWatches gives them the IDs from 1 on.
func createWatches(stream *conversation, count int, key func(n int) string) {
	stream.askMany(count, func(n int) message { return encode(encode(key(n)).with(option(watchIDField, n+1))) }, isCreated)
}

func putAndReceive(s *subject, stream *conversation, key string, watches int) {
	const keyValue = 2
	revision := s.do("KV/Put", encode(key, randomValue(0, smallBytes))).revision()
	for i := 0; i < watches; i++ {
		got := (<-stream.responses).child(eventsField).child(keyValue).number(modRevisionField)
		check(got == revision, "a watch got revision %d instead of %d", got, revision)
	}
}

// catchUp receives the last change of each key.
func catchUp(options ...message) plan {
	return func(s *subject) action {
		stream := s.open(s.connection(0), "Watch/Watch")
		return func(_, n int) {
			creation := allKeys.with(option(startRevisionField, s.past+1), option(watchIDField, n+1)).with(options...)
			check(isCreated(stream.ask(encode(creation))), "the watch was refused")
			for events := 0; events != s.items; {
				response := <-stream.responses
				events += response.count(eventsField)
				check(events <= s.items && !isCanceled(response), "the watch has ended or overrun, after %d events", events)
			}
			check(isCanceled(stream.ask(cancellation(n+1))), "the watch goes on")
		}
	}
}
