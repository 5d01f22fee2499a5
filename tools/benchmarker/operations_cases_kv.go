package main

// The cases of the service KV.

import (
	"bytes"
	"fmt"
)

// Fields of RangeRequest.
var (
	limit100                          = option(3, 100)
	descending                        = option(5, 2)
	byCreation, byChange, byValue     = encode(nil, nil, nil, nil, 1, 2), encode(nil, nil, nil, nil, 2, 3), encode(nil, nil, nil, nil, 1, 4)
	serializable, keysOnly, countOnly = option(7, 1), option(8, 1), option(9, 1)
	changedSinceStart                 = option(10, 2)
)

// Fields of PutRequest and DeleteRangeRequest.
var putPrevious, ignoreValue, ignoreLease, deletePrevious = option(4, 1), option(5, 1), option(6, 1), option(3, 1)

// Field numbers of PutResponse, DeleteRangeResponse and TxnResponse.
const previousField, deletedField, deletedPairsField, succeededField, responsesField = 2, 2, 3, 2, 3

func readSuite() suite {
	list := func(options ...message) plan { return rpc("KV/Range", everyKey(options...), hasEachItem(pairsField)) }
	first100 := func(options ...message) plan {
		return rpc("KV/Range", everyKey(limit100.with(options...)), has(pairsField, 100))
	}
	const greater, version, rangeEnd = 1, 0, 64
	allExist := encode(greater, version, keyPrefix+"/", 0).with(option(rangeEnd, keyPrefix+"0"))
	return suite{"Range", 1, withKeys(1, smallBytes), []operation{
		{"one key", concurrent, func(s *subject) action { return func(client, _ int) { s.keys.get(client) } }},
		{"one key, serializable", concurrent, rpc("KV/Range", oneKey(serializable), has(pairsField, 1))},
		{"an absent key", concurrent, rpc("KV/Range", func(s *subject, n int) message { return encode(s.key(n) + "-") }, has(pairsField, 0))},
		{"all", scan(1), list()},
		{"all, serializable", scan(1), list(serializable)},
		{"all, keys_only", scan(1), list(keysOnly)},
		{"all, descending", scan(1), list(descending)},
		{"all, by mod_revision", scan(1), list(byChange)},
		{"all, by value", scan(1), list(byValue)},
		{"all, min_mod_revision", scan(1), list(changedSinceStart)},
		{"count_only", scan(1), rpc("KV/Range", everyKey(countOnly), countsItems(countField))},
		// The job of a limited range is the whole range, because the response has its count.
		{"limit", scan(1), first100()},
		{"limit, descending", scan(1), first100(descending)},
		{"limit, by create_revision", scan(1), first100(byCreation)},
		{"all, in ten pages", scan(1), listInPages},
		{"all, as RangeStream", scan(1).oursOnly(), streamRange},
		{"all, in a Txn", scan(1), rpc("KV/Txn", fixed(encode(nil, encode(allKeys))), func(s *subject, response message) bool {
			return response.child(responsesField).child(1).count(pairsField) == s.items
		})},
		{"all, compared by a Txn", scan(1), rpc("KV/Txn", fixed(encode(allExist)), equals(succeededField, 1))},
		{"100 keys in a Txn", concurrent, rpc("KV/Txn", hundred(func(key string) message { return encode(nil, encode(encode(key))) }),
			has(responsesField, 100))},
	}}
}

// pastSuite reads a revision after which every key has changed.
func pastSuite() suite {
	atPast := func(ask question, isRight verdict) plan {
		return rpc("KV/Range", func(s *subject, n int) message { return ask(s, n).with(option(4, s.past)) }, func(s *subject, response message) bool {
			return isRight(s, response) && response.child(pairsField).number(modRevisionField) <= s.past
		})
	}
	return suite{"Range at an old revision", 1, withChangedKeys(1, smallBytes), []operation{
		{"one key", concurrent, atPast(oneKey(), has(pairsField, 1))},
		{"count_only", scan(1), atPast(everyKey(countOnly), countsItems(countField))},
		{"limit", scan(1), atPast(everyKey(limit100), has(pairsField, 100))},
		{"all", scan(1), atPast(everyKey(), hasEachItem(pairsField))},
		{"all, keys_only", scan(1), atPast(everyKey(keysOnly), hasEachItem(pairsField))},
	}}
}

func objectSuite() suite {
	return suite{"Keys of 2 KB", 1, withKeys(5, objectBytes), []operation{
		{"Range of all", scan(5), rpc("KV/Range", everyKey(), hasEachItem(pairsField))},
		{"Range of all, keys_only", scan(5), rpc("KV/Range", everyKey(keysOnly), hasEachItem(pairsField))},
		{"Range, count_only", scan(5), rpc("KV/Range", everyKey(countOnly), countsItems(countField))},
		{"HashKV", scan(5), rpc("Maintenance/HashKV", fixed(nil), hasHash)},
		{"get --hex", scan(5), ctl("get /keys/ --prefix --hex", hexPrefix)},
		{"ls -l", scan(5).oursOnly(), utl("ls /keys/ --v3 -l", keyMark)},
		{"ls -l -w json", scan(5).oursOnly(), utl("ls /keys/ --v3 -l -w json", `"key"`)},
		{"revert", once(5).oursOnly(), revert("/keys/").after(changeKeys)},
	}}
}

func writeSuite() suite {
	put := func(options ...message) question {
		return func(s *subject, n int) message { return encode(s.key(n), randomValue(n, smallBytes)).with(options...) }
	}
	const greater, version = 1, 0
	ifExists := func(s *subject, n int, operation message) message {
		return encode(encode(greater, version, s.key(n), 0), operation, encode(encode(s.key(n))))
	}
	update := func(s *subject, n int) message { return ifExists(s, n, encode(nil, put()(s, n))) }
	return suite{"Write", 1, withKeys(1, smallBytes), []operation{
		{"Put", concurrent, rpc("KV/Put", put(), answered)},
		{"Put, one client", serial, rpc("KV/Put", put(), answered)},
		{"Put, prev_kv", concurrent, rpc("KV/Put", put(putPrevious), has(previousField, 1))},
		{"Put, ignore_value", concurrent, rpc("KV/Put", oneKey(ignoreValue), answered)},
		{"Put, ignore_lease", concurrent, rpc("KV/Put", put(ignoreLease), answered)},
		{"Txn, compare and put", concurrent, rpc("KV/Txn", update, equals(succeededField, 1))},
		{"Txn, failed comparison", concurrent, rpc("KV/Txn", func(s *subject, n int) message {
			return update(s, n).with(encode(encode(greater, version, "absent", 0)))
		}, equals(succeededField, 0))},
		{"Txn, nested", concurrent, rpc("KV/Txn", func(s *subject, n int) message { return ifExists(s, n, option(4, update(s, n))) },
			func(_ *subject, response message) bool {
				return response.child(responsesField).child(4).number(succeededField) == 1
			})},
		{"Txn of 100 puts", serial, rpc("KV/Txn", hundred(func(key string) message { return putTransaction(key, randomValue(0, smallBytes)) }),
			has(responsesField, 100))},
		{"Put, lease", concurrent, rpc("KV/Put", put(option(3, sharedLease)), answered).after(grantSharedLease)},
		{"Put of a new key", concurrent, rpc("KV/Put", func(s *subject, n int) message {
			return encode(fmt.Sprint(s.key(n), "-", n), randomValue(n, smallBytes))
		}, answered)},
		{"Put of 1 MB", serial, rpc("KV/Put", func(s *subject, n int) message { return encode(s.key(n), randomValue(n, 1e6)) }, answered)},
		{"DeleteRange of one key", perKey.alone(), rpc("KV/DeleteRange", oneKey(), equals(deletedField, 1))},
		{"DeleteRange of one key, prev_kv", perKey.alone(), rpc("KV/DeleteRange", oneKey(deletePrevious), has(deletedPairsField, 1))},
	}}
}

func bulkSuite() suite {
	deleteAll := rpc("KV/DeleteRange", everyKey(), countsItems(deletedField))
	return suite{"Many keys", 1, withNothing, []operation{
		{"DeleteRange", once(1), deleteAll.after(withKeys(1, smallBytes))},
		{"DeleteRange, prev_kv", once(1),
			rpc("KV/DeleteRange", everyKey(deletePrevious), hasEachItem(deletedPairsField)).after(withKeys(1, smallBytes))},
		{"Compact", once(1), plan(compactAll).after(withChangedKeys(1, smallBytes))},
		{"DeleteRange and Compact, 4 KB", once(5), func(s *subject) action {
			withKeys(5, 4000)(s)
			remove, compact := deleteAll(s), compactAll(s)
			return func(client, n int) {
				remove(client, n)
				// A deletion at the compacted revision itself would stay.
				s.do("KV/Put", encode("later", "write"))
				compact(client, n)
			}
		}},
	}}
}

// hundred returns a transaction with an operation for each of 100 keys.
func hundred(operation func(key string) message) question {
	return func(s *subject, n int) (transaction message) {
		for i := 0; i < 100; i++ {
			transaction = append(transaction, operation(s.key(100*n+i))...)
		}
		return transaction
	}
}

func compactAll(s *subject) action {
	const physical = 1
	return func(client, _ int) { s.expect(client, "KV/Compact", encode(s.revision(), physical), answered) }
}

func listInPages(s *subject) action {
	return func(client, _ int) {
		page, end := s.items/10, endOfKeys()
		for first := 0; first < s.items; first += page {
			response := s.expect(client, "KV/Range", encode(s.keys.key(first), end, page), has(pairsField, page))
			check(string(response.child(pairsField).child(keyField)) == s.keys.key(first+page-1), "a page ends with a wrong key")
		}
	}
}

func streamRange(s *subject) action {
	return func(client, _ int) {
		count := 0
		must(0, s.connection(client).exchange("KV/RangeStream", bytes.NewReader(allKeys.framed()), buffered(func(response message) error {
			count += response.child(1).count(pairsField)
			return nil
		})))
		check(count == s.items, "the stream has %d keys", count)
	}
}
