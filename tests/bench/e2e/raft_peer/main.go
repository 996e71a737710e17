// The benchmarks' strongest peer: a minimal key-value server on hashicorp/raft, and its load generator.
//
//	raft_peer node --id N --dir DIR --peers A,B,C --listen ADDRESS [--tls PEM]
//	raft_peer load --connect A,B,C [--clients N] [--connections N] [--keys N] [--fill] [--value-bytes B[-B]]
//	               [--reads 0|1] [--seconds S] [--tls PEM]
//
// A put is answered once a majority has synced it, and a get after a round of heartbeats, as in Blixard. The waiting
// requests of all connections share a Raft entry or a round. The server has a hash map, and leaves out everything else:
// Protobuf, permissions, ordered keys, versions, a digest, limits, deadlines, metrics and forwarding. It takes no
// snapshot during a run, and exits on any error. The load's flags mean the same as those of `blixard bench kv`.
package main

import (
	"encoding/binary"
	"io"
	"log"
	"os"
)

// A message is its size (4 bytes), a client (4), a connection (4), its kind (1), the key's size (1), a key and a value.
type message []byte

const headerBytes = 14

const (
	put = iota
	get
	isLeader // only the leader's answer has a value
)

var le = binary.LittleEndian

func (m message) client() uint32          { return le.Uint32(m[4:]) }
func (m message) connection() uint32      { return le.Uint32(m[8:]) }
func (m message) setConnection(id uint32) { le.PutUint32(m[8:], id) }
func (m message) kind() byte              { return m[12] }
func (m message) key() []byte             { return m[headerBytes : headerBytes+int(m[13])] }
func (m message) value() []byte           { return m[headerBytes+int(m[13]):] }

func appendMessage(to []byte, client uint32, kind byte, key, value []byte) []byte {
	to = le.AppendUint32(le.AppendUint32(to, uint32(headerBytes+len(key)+len(value))), client)
	return append(append(append(to, 0, 0, 0, 0, kind, byte(len(key))), key...), value...)
}

// forEach calls use for every complete message, and returns their total size.
func forEach(batch []byte, use func(message)) (at int) {
	for len(batch)-at >= headerBytes && len(batch)-at >= int(le.Uint32(batch[at:])) {
		end := at + int(le.Uint32(batch[at:]))
		use(batch[at:end:end])
		at = end
	}
	return at
}

// receive passes the complete messages of each read to use, until that returns false or the connection fails.
// The buffer grows whenever a read fills it, so that many quiet connections need little memory.
func receive(from io.Reader, use func([]byte) bool) error {
	buffer, have := make([]byte, 4096), 0
	for {
		n, err := from.Read(buffer[have:])
		if err != nil {
			return err
		}
		if have += n; have == len(buffer) {
			buffer = append(buffer, make([]byte, have)...)
		}
		complete := forEach(buffer[:have], func(message) {})
		if complete > 0 && !use(buffer[:complete]) {
			return nil
		}
		have = copy(buffer, buffer[complete:have])
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "node":
		runNode(os.Args[2:])
	case len(os.Args) > 1 && os.Args[1] == "load":
		runLoad(os.Args[2:])
	default:
		log.Fatal("usage: raft_peer node|load [FLAG...]")
	}
}
