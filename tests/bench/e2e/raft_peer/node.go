package main

import (
	"flag"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

type connection struct {
	net.Conn
	answers []byte // to its puts in the batch that is being applied
}

// request holds the messages of one read.
type request struct {
	from  *connection
	batch []byte
}

// store is the state machine. It answers the puts of this node's clients once per applied batch.
type store struct {
	mutex       sync.Mutex
	values      map[string]*[]byte
	connections map[uint32]*connection
	answered    []*connection // those that have answers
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
	for _, c := range s.answered {
		c.Write(c.answers)
		c.answers = c.answers[:0]
	}
	s.answered = s.answered[:0]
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
		if len(c.answers) == 0 {
			s.answered = append(s.answered, c)
		}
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

type server struct {
	*store
	raft       *raft.Raft
	puts, gets chan request
}

// gather passes the waiting requests of all connections to use.
func gather(from chan request, use func([]request)) {
	var all []request
	for first := range from {
		runtime.Gosched() // lets the other readable connections run
		for all = append(all[:0], first); len(from) > 0; {
			all = append(all, <-from)
		}
		use(all)
	}
}

func (s *server) proposePuts() {
	gather(s.puts, func(all []request) {
		size := 0
		for _, one := range all[1:] {
			size += len(one.batch)
		}
		entry := slices.Grow(all[0].batch, size)
		for _, one := range all[1:] {
			entry = append(entry, one.batch...)
		}
		s.raft.Apply(entry, 0)
	})
}

func (s *server) answerGets() {
	var answers []byte
	gather(s.gets, func(all []request) {
		check(s.raft.VerifyLeader().Error())
		for _, one := range all {
			answers = s.get(answers[:0], one.batch)
			one.from.Write(answers)
		}
	})
}

// isAlone returns whether only one client is connected, so that there is nothing to gather.
func (s *store) isAlone() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.connections) == 1
}

// serve reads from a connection, which sends requests of one kind at a time.
func (s *server) serve(c *connection, id uint32) {
	s.mutex.Lock()
	s.connections[id] = c
	s.mutex.Unlock()
	var answers []byte
	receive(c, func(batch []byte) bool {
		switch message(batch).kind() {
		case put:
			forEach(batch, func(m message) { m.setConnection(id) })
			if s.isAlone() {
				s.raft.Apply(slices.Clone(batch), 0)
			} else {
				s.puts <- request{c, slices.Clone(batch)}
			}
		case get:
			if s.isAlone() {
				check(s.raft.VerifyLeader().Error())
				answers = s.get(answers[:0], batch)
				c.Write(answers)
			} else {
				s.gets <- request{c, slices.Clone(batch)}
			}
		case isLeader:
			var yes []byte
			if s.raft.Barrier(time.Second).Error() == nil {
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
func startRaft(machine raft.FSM, dir string, stream streamLayer, peers []string) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = raft.ServerID(stream.Addr().String()), "error"
	config.MaxAppendEntries, config.BatchApplyCh = 1024, true
	config.HeartbeatTimeout, config.ElectionTimeout = 500*time.Millisecond, 500*time.Millisecond
	config.SnapshotInterval = time.Hour
	disk := must(wal.Open(dir))
	cached := must(raft.NewLogCache(4096, disk))
	snapshots := must(raft.NewFileSnapshotStore(dir, 2, os.Stderr))
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream, MaxPool: 3, MaxRPCsInFlight: raft.DefaultMaxRPCsInFlight, Timeout: 10 * time.Second,
		MsgpackUseNewTimeFormat: true})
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
	pem := flags.String("tls", "", "a self-signed certificate and its key, for all connections")
	check(flags.Parse(arguments))
	runtime.GOMAXPROCS(max(1, runtime.NumCPU()/3)) // the fastest setting for three nodes that share two cores

	peers, network := strings.Split(*addresses, ","), newNetwork(*pem)
	state := &store{values: map[string]*[]byte{}, connections: map[uint32]*connection{}}
	s := &server{state, startRaft(state, *dir, network.listen(peers[*id-1]), peers),
		make(chan request, 4096), make(chan request, 4096)}
	go s.proposePuts()
	go s.answerGets()
	listener := network.listen(*listen)
	for number := uint32(*id) << 24; ; number++ {
		go s.serve(&connection{Conn: must(listener.Accept())}, number)
	}
}
