package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// network makes TCP connections, or with a configuration, TLS 1.3 connections on which both sides are verified.
type network struct{ tls *tls.Config }

// newNetwork takes a file with a self-signed certificate for the name "peer" and its key, or "" for no TLS.
func newNetwork(pem string) network {
	if pem == "" {
		return network{}
	}
	own, trusted := must(tls.LoadX509KeyPair(pem, pem)), x509.NewCertPool()
	trusted.AddCert(own.Leaf)
	return network{&tls.Config{
		Certificates: []tls.Certificate{own}, RootCAs: trusted, ClientCAs: trusted, ServerName: "peer",
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13, DynamicRecordSizingDisabled: true}}
}

func (n network) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", string(to), timeout)
	if err != nil || n.tls == nil {
		return c, err
	}
	return tls.Client(c, n.tls), nil
}

// streamLayer implements raft.StreamLayer.
type streamLayer struct {
	net.Listener
	network
}

func (n network) listen(address string) streamLayer {
	listener := must(net.Listen("tcp", address))
	if n.tls != nil {
		listener = tls.NewListener(listener, n.tls)
	}
	return streamLayer{listener, n}
}
