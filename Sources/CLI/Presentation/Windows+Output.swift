import GoCompat
import History
import OperatorText

extension TimeText {
    package static func json(_ time: Int64) -> JSONValue? {
        time == 0 ? nil : JSONValue(RFC3339(nanoseconds: time).text(.nanoseconds))
    }
}

extension HistoryPosition {
    package var json: JSONValue {
        JSONValue(fields: [
            ("index", JSONValue(index)), ("revision", JSONValue(revision)), ("v2Index", JSONValue(keysIndex)),
            ("time", TimeText.json(time)),
        ])
    }
}

extension RetainedWindow {
    package var json: JSONValue { JSONValue(fields: [("start", start.json), ("end", end.json)]) }
}

extension [RetainedWindow] {
    package var json: JSONValue { .array(map(\.json)) }
}
