"""An S3 store with one bucket, which is in memory and can hold a million objects. It checks no signature."""

import bisect
import collections
import hashlib
import http.server
import sys
import threading
import traceback
import urllib.parse

PAGE_KEYS = 1000


class Upload:
    """An object that a client has sent. Any other kind of object needs the same attributes."""

    def __init__(self, data):
        self.data, self.size, self.tag = data, len(data), hashlib.md5(data).hexdigest()

    def read(self):
        return self.data


class MemoryBucket(http.server.ThreadingHTTPServer):
    """Keys must need no escaping in XML or a URL, which holds for those of rclone's crypt."""

    request_queue_size = 256

    def __init__(self, address="127.0.0.1"):
        super().__init__((address, 0), Handler)
        self.url = f"http://{address}:{self.server_port}"
        self.lock, self.objects, self.sorted_keys = threading.Lock(), {}, []
        self.requests, self.errors = collections.Counter(), []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        if not isinstance(sys.exception(), ConnectionError):
            self.errors.append(traceback.format_exc())

    def add_all(self, objects):
        with self.lock:
            self.objects |= objects
            self.sorted_keys = sorted(self.objects)

    def add(self, key, item):
        with self.lock:
            if key not in self.objects:
                bisect.insort(self.sorted_keys, key)
            self.objects[key] = item

    def remove(self, key):
        with self.lock:
            if self.objects.pop(key, None):
                del self.sorted_keys[bisect.bisect_left(self.sorted_keys, key)]

    def page(self, prefix, delimiter, after, limit):
        """Returns the XML of the entries, and the key after which the next page starts, if there is one."""
        entries = []
        with self.lock:
            keys = self.sorted_keys
            position = max(bisect.bisect_left(keys, prefix), bisect.bisect_right(keys, after))
            while position < len(keys) and (key := keys[position]).startswith(prefix):
                if len(entries) == limit:
                    return entries, keys[position - 1]
                if delimiter and (end := key.find(delimiter, len(prefix))) >= 0:
                    directory = key[:end + len(delimiter)]
                    entries.append(f"<CommonPrefixes><Prefix>{directory}</Prefix></CommonPrefixes>")
                    position = bisect.bisect_left(keys, directory + chr(sys.maxunicode))
                    continue
                item = self.objects[key]
                entries.append(f"<Contents><Key>{key}</Key><LastModified>2026-01-01T00:00:00Z</LastModified><ETag>\"{item.tag}\"</ETag>"
                               f"<Size>{item.size}</Size><StorageClass>STANDARD</StorageClass></Contents>")
                position += 1
        return entries, None


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *arguments):
        pass

    @property
    def key(self):
        return urllib.parse.unquote(self.path.partition("?")[0]).removeprefix("/").partition("/")[2]

    def answer(self, status, body=b"", item=None, kind=None):
        with self.server.lock:
            self.server.requests[kind or self.command] += 1
        self.send_response(status)
        self.send_header("Content-Length", item.size if item and self.command == "HEAD" else len(body))
        if item:
            self.send_header("ETag", f'"{item.tag}"')
            self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        self.end_headers()
        self.wfile.write(body)

    def send_page(self):
        """For both versions of the listing, each of which ignores the other's marker."""
        query = dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        after = query.get("continuation-token") or query.get("start-after") or query.get("marker", "")
        limit = min(int(query.get("max-keys", PAGE_KEYS)), PAGE_KEYS)
        entries, last = self.server.page(query.get("prefix", ""), query.get("delimiter", ""), after, limit)
        markers = f"<NextMarker>{last}</NextMarker><NextContinuationToken>{last}</NextContinuationToken>" if last else ""
        text = f"<ListBucketResult><IsTruncated>{'true' if last else 'false'}</IsTruncated>{markers}{''.join(entries)}</ListBucketResult>"
        self.answer(200, text.encode(), kind="LIST")

    def do_HEAD(self):
        item = self.server.objects.get(self.key)
        self.answer(200 if item or not self.key else 404, item=item)

    def do_GET(self):
        assert "Range" not in self.headers, "ranges are not implemented"
        if not self.key:
            self.send_page()
        elif item := self.server.objects.get(self.key):
            self.answer(200, item.read(), item)
        else:
            self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")

    def do_PUT(self):
        size = int(self.headers.get("Content-Length", 0))
        item = Upload(self.rfile.read(size))
        if source := self.headers["X-Amz-Copy-Source"]:
            assert urllib.parse.unquote(source).endswith(self.key), "only the copy by which rclone sets a time is implemented"
            self.answer(200, b"<CopyObjectResult></CopyObjectResult>")
        elif item.size == size:
            self.server.add(self.key, item)
            self.answer(200, item=item)

    def do_DELETE(self):
        self.server.remove(self.key)
        self.answer(204)
