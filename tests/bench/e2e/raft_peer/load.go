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
	"time"
)

const keys = 10000 // as in `blixard bench kv`

func connectToLeader(addresses []string) net.Conn {
	for range 300 {
		for _, address := range addresses {
			c, err := net.Dial("tcp", address)
			if err != nil {
				continue
			}
			must(c.Write(appendMessage(nil, 0, isLeader, nil, nil)))
			found := false
			check(receive(c, func(answer []byte) bool { found = len(answer) > headerBytes; return false }))
			if found {
				return c
			}
			c.Close()
		}
		time.Sleep(100 * time.Millisecond)
	}
	log.Fatal("there is no leader")
	return nil
}

// runLoad runs closed loops on one connection, with one write for each batch of answers.
func runLoad(arguments []string) {
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	addresses := flags.String("connect", "", "the nodes' addresses")
	clients := flags.Int("clients", 64, "closed loops, each with one outstanding request")
	valueBytes := flags.Int("value-bytes", 256, "the size of a value")
	reads := flags.Int("reads", 0, "1 for linearizable gets")
	seconds := flags.Float64("seconds", 2, "the duration")
	check(flags.Parse(arguments))
	runtime.GOMAXPROCS(1)

	kind, value := byte(put), make([]byte, *valueBytes)
	for i := range value {
		value[i] = byte('a' + rand.IntN(26))
	}
	if *reads == 1 {
		kind, value = get, nil
	}
	c := connectToLeader(strings.Split(*addresses, ","))
	var requests, key []byte
	started, latencies := make([]time.Time, *clients), make([]time.Duration, 0, 1<<22)
	begin, outstanding := time.Now(), 0
	end := begin.Add(time.Duration(*seconds * float64(time.Second)))
	check(c.SetDeadline(end.Add(10 * time.Second)))
	start := func(client uint32, now time.Time) {
		started[client], key = now, strconv.AppendInt(append(key[:0], "bench/"...), rand.Int64N(keys), 10)
		requests = appendMessage(requests, client, kind, key, value)
		outstanding++
	}
	for client := range started {
		start(uint32(client), begin)
	}
	must(c.Write(requests))
	check(receive(c, func(batch []byte) bool {
		now := time.Now()
		requests = requests[:0]
		forEach(batch, func(m message) {
			latencies = append(latencies, now.Sub(started[m.client()]))
			if outstanding--; now.Before(end) {
				start(m.client(), now)
			}
		})
		must(c.Write(requests))
		return outstanding > 0
	}))
	report(time.Since(begin), latencies)
}

// report prints what `blixard bench kv -o json` does. A failed request has ended the program before.
func report(elapsed time.Duration, latencies []time.Duration) {
	slices.Sort(latencies)
	quantile := func(q float64) int64 { return latencies[int(q*float64(len(latencies)-1))].Microseconds() }
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"operations": len(latencies), "errors": 0, "ops_per_second": float64(len(latencies)) / elapsed.Seconds(),
		"p50_us": quantile(0.5), "p99_us": quantile(0.99)}))
}
