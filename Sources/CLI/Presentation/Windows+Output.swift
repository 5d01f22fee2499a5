import GoCompat
import History
import OperatorText

extension TimeText {
    package static func json(_ time: Int64) -> JSONValue? {
        time == 0 ? nil : exact(time).json
    }
}

extension HistoryPosition: JSONConvertible {
    package var json: JSONValue {
        ["index": index, "revision": revision, "v2Index": keysIndex, "time": TimeText.json(time)]
    }
}

extension RetainedWindow: JSONConvertible {
    package var json: JSONValue { ["start": start, "end": end] }
}
