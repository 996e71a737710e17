package main

import (
	"encoding/json"
	"flag"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

func findLeader(n network, addresses []string) raft.ServerAddress {
	for range 300 {
		for _, address := range addresses {
			c, err := n.Dial(raft.ServerAddress(address), time.Second)
			if err != nil {
				continue
			}
			must(c.Write(appendMessage(nil, 0, isLeader, nil, nil)))
			found := false
			check(receive(c, func(answer []byte) bool { found = len(answer) > headerBytes; return false }))
			c.Close()
			if found {
				return raft.ServerAddress(address)
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	log.Fatal("there is no leader")
	return ""
}

type load struct {
	kind          byte
	keys          int
	fill          bool   // needs a single connection
	letters       []byte // the longest value
	valueBytesMin int
	end           time.Time
}

// run runs closed loops on one connection, with one write for each batch of answers. It appends their latencies.
func (l *load) run(c net.Conn, clients int, latencies []time.Duration) []time.Duration {
	var requests, key []byte
	started, sent, outstanding := make([]time.Time, clients), 0, 0
	start := func(client uint32, now time.Time) {
		if !now.Before(l.end) || l.fill && sent == l.keys {
			return
		}
		number, size := sent, l.valueBytesMin
		if !l.fill {
			number = rand.IntN(l.keys)
		}
		if size < len(l.letters) {
			size += rand.IntN(len(l.letters) - size + 1)
		}
		started[client], key = now, strconv.AppendInt(append(key[:0], "bench/"...), int64(number), 10)
		requests = appendMessage(requests, client, l.kind, key, l.letters[:size])
		sent++
		outstanding++
	}
	check(c.SetDeadline(l.end.Add(10 * time.Second)))
	for client := range started {
		start(uint32(client), time.Now())
	}
	must(c.Write(requests))
	check(receive(c, func(batch []byte) bool {
		now := time.Now()
		requests = requests[:0]
		forEach(batch, func(m message) {
			latencies = append(latencies, now.Sub(started[m.client()]))
			outstanding--
			start(m.client(), now)
		})
		must(c.Write(requests))
		return outstanding > 0
	}))
	return latencies
}

// setValues takes a size, or a range of sizes such as 16-496.
func (l *load) setValues(sizes string) {
	bounds := strings.Split(sizes, "-")
	l.valueBytesMin, l.letters = must(strconv.Atoi(bounds[0])), make([]byte, must(strconv.Atoi(bounds[len(bounds)-1])))
	for i := range l.letters {
		l.letters[i] = byte('a' + rand.IntN(26))
	}
}

func runLoad(arguments []string) {
	var l load
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	addresses := flags.String("connect", "", "the nodes' addresses")
	clients := flags.Int("clients", 64, "closed loops, each with one outstanding request")
	connections := flags.Int("connections", 1, "connections that the clients share equally")
	flags.IntVar(&l.keys, "keys", 10000, "the number of keys")
	flags.BoolVar(&l.fill, "fill", false, "put each key once, and then stop")
	valueBytes := flags.String("value-bytes", "256", "the size of a value, or a range from which each put draws one")
	reads := flags.Int("reads", 0, "1 for linearizable gets")
	seconds := flags.Float64("seconds", 2, "the duration")
	pem := flags.String("tls", "", "the nodes' certificate and key")
	check(flags.Parse(arguments))
	if *clients%*connections != 0 || l.fill && *connections > 1 {
		log.Fatal("--connections must divide --clients, and must be 1 with --fill")
	}
	runtime.GOMAXPROCS(1)

	if *reads == 1 {
		l.kind = get
	} else {
		l.setValues(*valueBytes)
	}
	n := newNetwork(*pem)
	leader := findLeader(n, strings.Split(*addresses, ","))
	open, latencies := make([]net.Conn, *connections), make([][]time.Duration, *connections)
	for i := range open {
		open[i], latencies[i] = must(n.Dial(leader, time.Second)), make([]time.Duration, 0, 1<<22 / *connections)
	}
	begin := time.Now()
	l.end = begin.Add(time.Duration(*seconds * float64(time.Second)))
	var running sync.WaitGroup
	for i, c := range open {
		running.Go(func() { latencies[i] = l.run(c, *clients / *connections, latencies[i]) })
	}
	running.Wait()
	report(time.Since(begin), slices.Concat(latencies...))
}

// report prints what `blixard bench kv -o json` does. A failed request has ended the program before.
func report(elapsed time.Duration, latencies []time.Duration) {
	slices.Sort(latencies)
	quantile := func(q float64) int64 { return latencies[int(q*float64(len(latencies)-1))].Microseconds() }
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"operations": len(latencies), "errors": 0, "ops_per_second": float64(len(latencies)) / elapsed.Seconds(),
		"p50_us": quantile(0.5), "p99_us": quantile(0.99)}))
}
