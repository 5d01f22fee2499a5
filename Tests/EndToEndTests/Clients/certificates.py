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
    def __init__(self, issuer=None, extensions=CA, like=None, subject=None, key=EC, days=2, digest="-sha256"):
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
        self.pem = openssl("x509", "-new", "-subj", self.subject, "-days", str(days), "-set_serial", str(len(made)), digest, *arguments)
        write(self.file, self.pem)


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
rsa = trusted(Certificate(key=RSA, digest="-sha1"))
shape("root signed with SHA-1", leaf(rsa))
shape("leaf signed with SHA-1", leaf(rsa, digest="-sha1"))
edwards = leaf(root, key=["-algorithm", "ED25519"])
shape("Ed25519", edwards)
shape("P-521", leaf(root, key=EC[:3] + ["ec_paramgen_curve:P-521"], digest="-sha512"))
# A certificate that etclite cannot use must not spoil the file.
trusted(Certificate(key=RSA + ["-pkeyopt", "rsa_keygen_bits:1024"]))
write("ca.pem", "".join(f"# {anchor.subject}\n{anchor.pem}\n" for anchor in anchors).replace("\n", "\r\n"))


def context(protocol, chain):
    result = ssl.SSLContext(protocol)
    result.check_hostname, result.verify_mode = False, ssl.CERT_NONE
    result.set_ciphers("DEFAULT:@SECLEVEL=0")
    write("chain.pem", "".join(certificate.pem for certificate in chain))
    result.load_cert_chain("chain.pem", chain[0].key)
    return result


def is_served(port, chain):
    tls = context(ssl.PROTOCOL_TLS_CLIENT, chain)
    try:
        with tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 60)) as connection:
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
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


with_server(plain.file, plain.key, judge_shapes)

rsa_leaf = leaf(root, like=rsa)
traditional = lambda certificate: openssl("pkey", "-in", certificate.key, "-traditional")
for name, text in [
    ("PKCS #1, before the certificate", traditional(rsa_leaf) + rsa_leaf.pem),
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
