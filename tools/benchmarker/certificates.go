package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"time"
)

var (
	authority    *x509.Certificate
	authorityKey *ecdsa.PrivateKey
	// The identity of the members, and of all clients except the fleet's.
	sharedIdentity *tls.Config
)

// createAuthority writes ca.pem, and the shared identity's cert.pem and key.pem.
func createAuthority() {
	save := func(name, kind string, der []byte) {
		writeFile(scratch(name), string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	template, key := certificateTemplate("ca")
	template.IsCA, template.KeyUsage = true, x509.KeyUsageCertSign
	authority, authorityKey = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)))), key
	sharedIdentity = issue("member")
	save("ca.pem", "CERTIFICATE", authority.Raw)
	save("cert.pem", "CERTIFICATE", sharedIdentity.Certificates[0].Certificate[0])
	save("key.pem", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(sharedIdentity.Certificates[0].PrivateKey)))
}

func certificateTemplate(name string) (*x509.Certificate, *ecdsa.PrivateKey) {
	return &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
	}, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
}

// issue returns a TLS configuration with a new key and certificate.
func issue(name string) *tls.Config {
	template, key := certificateTemplate(name)
	template.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1), net.ParseIP(serverHost)}
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	leaf, roots := must(x509.CreateCertificate(rand.Reader, template, authority, key.Public(), authorityKey)), x509.NewCertPool()
	roots.AddCert(authority)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{leaf}, PrivateKey: key}}}
}
