"""Prints which certificates a server and a client accept: certificates.py DIRECTORY SERVER CLIENT CLIENT_PORT PEER_PORT

certificates.txt is the output with etcd and etcdctl 3.5.30. The openssl command makes the certificates, and Python presents them.
"""
import os, socket, ssl, subprocess, sys, time

directory, server_program, client_program, client_port, peer_port = sys.argv[1:]
os.chdir(directory)
CA = "basicConstraints=critical,CA:TRUE"
NAMES = "subjectAltName=IP:127.0.0.1"
NO_IDS = "\nauthorityKeyIdentifier=none\nsubjectKeyIdentifier=none"
EC = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
RSA = ["-algorithm", "RSA"]
made, anchors, shapes = [], [], []


def openssl(*arguments):
    return subprocess.run(["openssl", *arguments], check=True, capture_output=True, text=True).stdout


def write(name, text):
    with open(name, "w", newline="") as file:
        file.write(text)


class Certificate:
    def __init__(self, issuer=None, extensions=CA, like=None, subject=None, key=EC, days=2, digest="-sha256", signing=(), serial=None):
        """`like` is a certificate whose subject and key are reused. Without extensions, the version is 1."""
        made.append(self)
        self.file = f"{len(made)}.pem"
        self.subject = like.subject if like else subject or f"/CN=c{len(made)}"
        self.key = like.key if like else f"{len(made)}.key"
        if not like:
            openssl("genpkey", *key, "-out", self.key)
        arguments = ["-key", self.key]
        if issuer:
            openssl("pkey", "-in", self.key, "-pubout", "-out", "public")
            arguments = ["-force_pubkey", "public", "-CA", issuer.file, "-CAkey", issuer.key]
        if extensions:
            write("extensions", extensions + NO_IDS)
            arguments += ["-extfile", "extensions"]
        self.pem = openssl("x509", "-new", "-subj", self.subject, "-days", str(days), "-set_serial", str(serial or len(made)), digest,
                           *[word for option in signing for word in ["-sigopt", option]], *arguments)
        write(self.file, self.pem)


def der(tag, *parts):
    content = b"".join(parts)
    size = len(content).to_bytes(2, "big").lstrip(b"\0") or b"\0"
    return bytes([tag] + [0x80 | len(size)] * (len(content) > 127)) + size + content


def children(value):
    """The encoded values inside a constructed one."""
    head = lambda value: 2 + (value[1] & 0x7F if value[1] > 127 else 0)
    rest, result = value[head(value):], []
    while rest:
        end = head(rest) + (int.from_bytes(rest[2:head(rest)], "big") or rest[1])
        result, rest = result + [rest[:end]], rest[end:]
    return result


def edited(certificate, signer, index, change):
    """Replaces a field that openssl would not write, and signs again with ECDSA and SHA-256."""
    contents, algorithm, _ = children(ssl.PEM_cert_to_DER_cert(certificate.pem))
    fields = children(contents)
    fields[index] = change(fields[index])
    contents = der(0x30, *fields)
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", signer.key], input=contents)
    certificate.pem = ssl.DER_cert_to_PEM_cert(der(0x30, contents, algorithm, der(3, b"\0", signature)))
    write(certificate.file, certificate.pem)
    return certificate


def trusted(certificate):
    anchors.append(certificate)
    return certificate


def leaf(issuer, extensions="", names=NAMES, **options):
    return Certificate(issuer, names + "\n" + extensions, **options)


def shape(name, *chain):
    shapes.append((name, chain))


def below(name, issuer, extensions, **options):
    """A leaf below a new intermediate CA."""
    intermediate = Certificate(issuer, extensions, **options)
    shape(name, leaf(intermediate), intermediate)


root, stranger = trusted(Certificate()), Certificate()
plain = leaf(root)
shape("issued by a root", plain)
shape("issued by an unknown root", leaf(stranger), stranger)
shape("issued by another key of the root's name", leaf(Certificate(subject=root.subject)))
shape("intermediate as the anchor", leaf(trusted(Certificate(stranger))))
pinned = trusted(leaf(stranger, "basicConstraints=CA:FALSE"))
shape("pinned leaf", pinned)
shape("pinned leaf as an issuer", leaf(pinned), pinned)
shape("pinned self-signed leaf", trusted(leaf(None, "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature")))
shape("pinned expired leaf", trusted(leaf(None, days=-1)))
shape("another certificate for a pinned key", leaf(None, like=pinned))
for index, twin in enumerate([trusted(Certificate(subject="/CN=twin")) for _ in range(2)]):
    shape(f"root {index + 1} of one subject", leaf(twin))
expired = trusted(Certificate(days=-1))
shape("expired and renewed root", leaf(trusted(Certificate(like=expired))))
shape("expired root", leaf(trusted(Certificate(days=-1))))
shape("expired leaf", leaf(root, days=-1))
below("expired intermediate", root, CA, days=-1)
upper = Certificate(root)
lower = Certificate(upper)
deep = leaf(lower)
shape("unordered chain with extras", deep, stranger, upper, root, lower, upper)
shape("incomplete chain", deep, lower)
shape("expired and renewed intermediate", deep, Certificate(upper, like=lower, days=-1), lower, upper)
shape("cross-signed intermediate", deep, Certificate(stranger, like=lower), stranger, lower, upper)
shape("cross-signed root", leaf(stranger), stranger, Certificate(root, like=stranger))
ring = Certificate()
shape("many certificates that sign each other", leaf(ring), *[Certificate(ring, f"{CA}\nsubjectAltName=DNS:n{n}", like=ring) for n in range(12)])
below("intermediate that is not a CA", root, "basicConstraints=CA:FALSE")
below("intermediate without basic constraints", root, "keyUsage=keyCertSign")
below("intermediate without keyCertSign", root, CA + "\nkeyUsage=digitalSignature")
below("version 1 intermediate", root, None)
shape("version 1 root", leaf(trusted(Certificate(extensions=None))))
shape("version 1 leaf", Certificate(root, None))
shape("root without basic constraints", leaf(trusted(Certificate(extensions="keyUsage=keyCertSign"))))
short = trusted(Certificate(extensions=CA + ",pathlen:0"))
shape("path length kept", leaf(short))
below("path length exceeded", short, CA)
below("path length exceeded by a self-issued CA", short, CA, subject=short.subject)
for usage in ["serverAuth", "clientAuth", "critical,serverAuth,clientAuth", "anyExtendedKeyUsage", "codeSigning"]:
    shape("leaf for " + usage, leaf(root, "extendedKeyUsage=" + usage))
below("intermediate for serverAuth", root, CA + "\nextendedKeyUsage=serverAuth")
shape("root for clientAuth", leaf(trusted(Certificate(extensions=CA + "\nextendedKeyUsage=clientAuth"))))
shape("Netscape type of a server", leaf(root, "nsCertType=server"))
shape("critical names", leaf(root, names="subjectAltName=critical,IP:127.0.0.1"))
shape("critical policies", leaf(root, "2.5.29.32=critical,DER:3006300406022a03"))
shape("unknown critical extension", leaf(root, "1.2.3.4=critical,DER:0500"))
below("intermediate with an unknown critical extension", root, CA + "\n1.2.3.4=critical,DER:0500")
below("intermediate that requires a policy", root, CA + "\npolicyConstraints=requireExplicitPolicy:0")
shape("address only in the common name", leaf(root, "keyUsage=digitalSignature", names="", subject="/CN=127.0.0.1"))
limits = "permitted;DNS:ok.test,excluded;DNS:no.ok.test,permitted;IP:127.0.0.0/255.0.0.0,permitted;email:ok.test,permitted;URI:.ok.test"
limited = trusted(Certificate(extensions=f"{CA}\nnameConstraints=critical,{limits}"))
for name in ["DNS:a.OK.test", "DNS:book.test", "DNS:a.no.ok.test", "DNS:*.ok.test", "DNS:*.a.ok.test", "IP:10.0.0.1", "IP:::1",
             "email:a@ok.test", "email:a@other.test", "URI:spiffe://a.ok.test/x", "URI:spiffe://ok.test/x"]:
    shape("name constraints and " + name, leaf(limited, names=f"{NAMES},{name}"))
# The common name is a user's name. OpenSSL takes one with a dot for a host name, and applies the constraints to it.
shape("name constraints and the common name john.doe", leaf(limited, subject="/CN=john.doe"))
rsa = trusted(Certificate(key=RSA, digest="-sha1"))
shape("root signed with SHA-1", leaf(rsa))
shape("leaf signed with SHA-1", leaf(rsa, digest="-sha1"))
edwards = leaf(root, key=["-algorithm", "ED25519"])
shape("Ed25519", edwards)
shape("P-521", leaf(root, key=EC[:3] + ["ec_paramgen_curve:P-521"], digest="-sha512"))
PSS = ["rsa_padding_mode:pss", "rsa_pss_saltlen:digest"]
for digest in ["-sha1", "-sha256", "-sha384", "-sha512"]:
    shape("RSA-PSS with " + digest[1:], leaf(rsa, digest=digest, signing=PSS))
shape("RSA-PSS with a short salt", leaf(rsa, signing=PSS + ["rsa_pss_saltlen:20"]))
shape("RSA-PSS with another hash for the mask", leaf(rsa, signing=PSS + ["rsa_mgf1_md:sha384"]))
below("RSA-PSS intermediate and root", trusted(Certificate(key=RSA, signing=PSS)), CA, signing=PSS)
small = trusted(Certificate(key=RSA + ["-pkeyopt", "rsa_keygen_bits:1024"]))
shape("RSA-1024 root", leaf(small))
shape("RSA-1024 root with RSA-PSS", leaf(small, signing=PSS))
small_leaf = leaf(rsa, key=RSA + ["-pkeyopt", "rsa_keygen_bits:1024"], signing=PSS)
shape("RSA-1024 leaf", small_leaf)
forger = Certificate(subject=rsa.subject, key=RSA)
shape("RSA-PSS by another key of the root's name", leaf(forger, signing=PSS))
shape("RSA by another key of the root's name", leaf(forger))
shape("root signed with MD5", leaf(trusted(Certificate(key=RSA + ["-pkeyopt", "rsa_keygen_bits:1536"], digest="-md5"))))
shape("leaf signed with MD5", leaf(rsa, digest="-md5"))
shape("leaf signed with ECDSA and SHA-1", leaf(root, digest="-sha1"))
below("Ed25519 intermediate", root, CA, key=["-algorithm", "ED25519"])
below("P-521 intermediate", root, CA, key=EC[:3] + ["ec_paramgen_curve:P-521"])
shape("negative serial number", leaf(root, serial=-5))
shape("long serial number", leaf(root, serial=1 << 250))
shape("valid beyond 2049", leaf(root, days=40000))
shape("unique IDs", edited(leaf(root), root, 6, lambda key: key + der(0x81, b"\0a") + der(0x82, b"\0b")))
usage = der(0x30, bytes.fromhex("0603551d0f 010100 040403020780"))
shape("explicit critical FALSE", edited(leaf(root), root, 7, lambda field: der(0xA3, der(0x30, *children(children(field)[0]), usage))))
unknown = der(0x30, bytes.fromhex("06032a0304 04020500"))
shape("repeated extension", edited(leaf(root), root, 7, lambda field: der(0xA3, der(0x30, *children(children(field)[0]), unknown, unknown))))
shape("inner algorithm differs", edited(leaf(root), root, 2, lambda algorithm: algorithm[:-1] + b"\3"))
below("key usage with trailing zeros", root, CA + "\n2.5.29.15=critical,DER:0303000600")
below("key usage with trailing zeros, without keyCertSign", root, CA + "\n2.5.29.15=critical,DER:0303008200")
shape("repeated extended key usage", leaf(root, "extendedKeyUsage=clientAuth,clientAuth"))
shape("Microsoft user principal name", leaf(root, names=NAMES + ",otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a@b.test"))
for kind, tag, text in [("T61String", 20, b"caf\xe9"), ("BMPString", 30, "caf\xe9".encode("utf-16-be")), ("PrintableString with *", 19, b"*.a&b"),
                        ("PrintableString with _", 19, b"a_b"), ("UniversalString", 28, "a".encode("utf-32-be"))]:
    name = der(0x30, der(0x31, der(0x30, bytes.fromhex("0603550403"), der(tag, text))))
    issuer = edited(Certificate(root), root, 5, lambda _: name)
    shape("issuer named with a " + kind, leaf(issuer), issuer)
# A certificate that etclite cannot use must not spoil the file.
trusted(Certificate(key=RSA + ["-pkeyopt", "rsa_keygen_bits:512"]))
write("ca.pem", "".join(f"# {anchor.subject}\n{anchor.pem}\n" for anchor in anchors).replace("\n", "\r\n"))


def context(protocol, chain):
    result = ssl.SSLContext(protocol)
    result.check_hostname, result.verify_mode = False, ssl.CERT_NONE
    result.set_ciphers("DEFAULT:@SECLEVEL=0")
    write("chain.pem", "".join(certificate.pem for certificate in chain))
    result.load_cert_chain("chain.pem", chain[0].key)
    return result


def is_served(port, chain, half_closes=False):
    tls = context(ssl.PROTOCOL_TLS_CLIENT, chain)
    try:
        with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), do_handshake_on_connect=False) as connection:
            # The certificate, the request and the end of the output then arrive together.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, half_closes)
            connection.do_handshake()
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            if half_closes:
                socket.socket.shutdown(connection, socket.SHUT_WR)
            return connection.recv(12).endswith(b"200")
    except (ssl.SSLError, ConnectionError):
        return False


def is_trusted_by_client(chain):
    tls = context(ssl.PROTOCOL_TLS_SERVER, chain)
    tls.set_alpn_protocols(["h2", "http/1.1"])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        endpoint = f"--endpoints=https://127.0.0.1:{listener.getsockname()[1]}"
        client = subprocess.Popen([client_program, endpoint, "--cacert=ca.pem", "--dial-timeout=60s", "--command-timeout=60s", "put", "a", "b"],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            with tls.wrap_socket(listener.accept()[0], server_side=True) as connection:
                return bool(connection.recv(1))
        except (ssl.SSLError, ConnectionError):
            return False
        finally:
            client.kill(), client.wait()


def with_server(certificate, key, body, *flags):
    client, peer = f"https://127.0.0.1:{client_port}", f"https://127.0.0.1:{peer_port}"
    files = [f"--{prefix}{flag}" for prefix in ["", "peer-"] for flag in [f"cert-file={certificate}", f"key-file={key}", "trusted-ca-file=ca.pem"]]
    server = subprocess.Popen([server_program, "--data-dir=data", "--listen-client-urls", client, "--advertise-client-urls", client,
                               "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster=default=" + peer,
                               "--heartbeat-interval=20", "--election-timeout=200", *files, *flags], stderr=open("log", "w"))
    try:
        deadline = time.monotonic() + 120
        while "ready to serve client requests" not in open("log").read():
            assert server.poll() is None and time.monotonic() < deadline, open("log").read()
            time.sleep(0.02)
        body()
    finally:
        server.kill(), server.wait()


def judge_shapes():
    for name, chain in shapes:
        verdicts = {"client": is_served(client_port, chain), "peer": is_served(peer_port, chain), "server": is_trusted_by_client(chain)}
        print(f"{name}: {', '.join(role for role in verdicts if verdicts[role]) or 'rejected'}")
    for name, chain in shapes[:2]:
        print(f"half-closed, {name}: {is_served(client_port, chain, half_closes=True)}")


with_server(plain.file, plain.key, judge_shapes)

rsa_leaf = leaf(root, like=rsa)
traditional = lambda certificate: openssl("pkey", "-in", certificate.key, "-traditional")
for name, text in [
    ("PKCS #1, before the certificate", traditional(rsa_leaf) + rsa_leaf.pem),
    ("RSA-1024, signed with RSA-PSS", traditional(small_leaf) + small_leaf.pem),
    ("EC with parameters", plain.pem + openssl("ecparam", "-name", "prime256v1") + traditional(plain)),
    ("Ed25519, CRLF", (edwards.pem + open(edwards.key).read()).replace("\n", "\r\n")),
    ("text between blocks, no last newline", f"Bag Attributes\n  x: y\n{plain.pem}\n---\n{root.pem}# key\n{open(plain.key).read().strip()}"),
]:
    write("both.pem", text)
    with_server("both.pem", "both.pem", lambda: print(f"key file: {name}: {is_served(client_port, [plain])}"))


def print_versions():
    for version in [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]:
        tls = context(ssl.PROTOCOL_TLS_CLIENT, [plain])
        tls.minimum_version = tls.maximum_version = version
        try:
            with tls.wrap_socket(socket.create_connection(("127.0.0.1", client_port), 60)) as connection:
                print(f"  {version.name}: {connection.cipher()[0] if version.name == 'TLSv1_2' else 'accepted'}")
        except (ssl.SSLError, ConnectionError):
            print(f"  {version.name}: rejected")


suites = "--cipher-suites=TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
for flags in [[suites], [suites + ",TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "--tls-max-version=TLS1.2"]]:
    print(*flags)
    with_server(plain.file, plain.key, print_versions, *flags)
