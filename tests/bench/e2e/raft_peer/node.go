package main

import (
	"flag"
	"io"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

type connection struct {
	net.Conn
	answers []byte
}

// store is the state machine. It answers the puts of this node's clients once per applied batch.
type store struct {
	mutex       sync.Mutex
	values      map[string]*[]byte
	connections map[uint32]*connection
}

func (s *store) Apply(entry *raft.Log) any { return s.ApplyBatch([]*raft.Log{entry})[0] }

func (s *store) ApplyBatch(entries []*raft.Log) []any {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, entry := range entries {
		if entry.Type == raft.LogCommand {
			forEach(entry.Data, s.put)
		}
	}
	for _, c := range s.connections {
		if len(c.answers) > 0 {
			c.Write(c.answers)
			c.answers = c.answers[:0]
		}
	}
	return make([]any, len(entries))
}

func (s *store) put(m message) {
	value := s.values[string(m.key())]
	if value == nil {
		value = new([]byte)
		s.values[string(m.key())] = value
	}
	*value = append((*value)[:0], m.value()...)
	if c := s.connections[m.connection()]; c != nil {
		c.answers = appendMessage(c.answers, m.client(), put, nil, nil)
	}
}

func (s *store) get(answers, batch []byte) []byte {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	forEach(batch, func(m message) {
		var value []byte
		if found := s.values[string(m.key())]; found != nil {
			value = *found
		}
		answers = appendMessage(answers, m.client(), get, nil, value)
	})
	return answers
}

type snapshot []byte

func (snapshot) Release() {}

func (s snapshot) Persist(to raft.SnapshotSink) error {
	must(to.Write(s))
	return to.Close()
}

func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	var all snapshot
	for key, value := range s.values {
		all = appendMessage(all, 0, put, []byte(key), *value)
	}
	return all, nil
}

// Restore has nothing to drop, because keys are never deleted.
func (s *store) Restore(from io.ReadCloser) error {
	s.Apply(&raft.Log{Type: raft.LogCommand, Data: must(io.ReadAll(from))})
	return nil
}

// serve answers a connection, which sends requests of one kind at a time.
func (s *store) serve(r *raft.Raft, c net.Conn, id uint32) {
	s.mutex.Lock()
	s.connections[id] = &connection{Conn: c}
	s.mutex.Unlock()
	var answers []byte
	receive(c, func(batch []byte) bool {
		switch message(batch).kind() {
		case put:
			batch = slices.Clone(batch)
			forEach(batch, func(m message) { m.setConnection(id) })
			r.Apply(batch, 0)
		case get:
			check(r.VerifyLeader().Error())
			answers = s.get(answers[:0], batch)
			c.Write(answers)
		case isLeader:
			var yes []byte
			if r.Barrier(time.Second).Error() == nil {
				yes = []byte{1}
			}
			c.Write(appendMessage(nil, 0, isLeader, nil, yes))
		}
		return true
	})
	s.mutex.Lock()
	delete(s.connections, id)
	s.mutex.Unlock()
	c.Close()
}

// startRaft uses raft-wal, a log cache, and the largest batches that the library allows.
func startRaft(machine raft.FSM, dir, self string, peers []string) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = raft.ServerID(self), "error"
	config.MaxAppendEntries, config.BatchApplyCh = 1024, true
	config.HeartbeatTimeout, config.ElectionTimeout = 500*time.Millisecond, 500*time.Millisecond
	disk := must(wal.Open(dir))
	cached := must(raft.NewLogCache(4096, disk))
	snapshots := must(raft.NewFileSnapshotStore(dir, 2, os.Stderr))
	transport := must(raft.NewTCPTransportWithConfig(self, nil, &raft.NetworkTransportConfig{
		MaxPool: 3, MaxRPCsInFlight: raft.DefaultMaxRPCsInFlight, Timeout: 10 * time.Second,
		MsgpackUseNewTimeFormat: true}))
	var members raft.Configuration
	for _, peer := range peers {
		server := raft.Server{ID: raft.ServerID(peer), Address: raft.ServerAddress(peer)}
		members.Servers = append(members.Servers, server)
	}
	check(raft.BootstrapCluster(config, cached, disk, snapshots, transport, members))
	return must(raft.NewRaft(config, machine, cached, disk, snapshots, transport))
}

func runNode(arguments []string) {
	flags := flag.NewFlagSet("node", flag.ExitOnError)
	id := flags.Int("id", 1, "1, 2 or 3")
	dir := flags.String("dir", "", "an empty data directory")
	addresses := flags.String("peers", "", "the three Raft addresses")
	listen := flags.String("listen", "", "the address for clients")
	check(flags.Parse(arguments))
	// These were the fastest settings for three nodes that share two cores.
	runtime.GOMAXPROCS(max(1, runtime.NumCPU()/3))
	debug.SetGCPercent(800)

	peers := strings.Split(*addresses, ",")
	s := &store{values: map[string]*[]byte{}, connections: map[uint32]*connection{}}
	r := startRaft(s, *dir, peers[*id-1], peers)
	listener := must(net.Listen("tcp", *listen))
	for connection := uint32(*id) << 24; ; connection++ {
		go s.serve(r, must(listener.Accept()), connection)
	}
}
