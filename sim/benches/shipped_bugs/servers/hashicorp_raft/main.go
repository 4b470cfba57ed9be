// A replicated key-value store on hashicorp/raft, which speaks the Redis protocol (SET, GET and DEL) on port 7000.
// Usage: server ID HOST,HOST,..., with ids from 1.
//
// A follower forwards requests to the leader. The leader reads after a barrier, which it commits like a write.
package main

import (
	"bufio"
	"bytes"
	cryptorand "crypto/rand"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

const (
	raftPort       = "7001"
	forwardPort    = "7002"
	requestTimeout = time.Second
	retryPause     = 200 * time.Millisecond
	tryAgain       = "-CLUSTERDOWN try again:"
)

var errNoLeader = errors.New("there is no leader")

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func pick(choices ...int) int {
	return choices[rand.Intn(len(choices))]
}

func encodeCommand(command []string) []byte {
	encoded := fmt.Appendf(nil, "*%d\r\n", len(command))
	for _, argument := range command {
		encoded = fmt.Appendf(encoded, "$%d\r\n%s\r\n", len(argument), argument)
	}
	return encoded
}

// readCommand reads an array of bulk strings, or an inline command.
func readCommand(stream *bufio.Reader) ([]string, error) {
	line, err := stream.ReadString('\n')
	if err != nil || line[0] != '*' {
		return strings.Fields(line), err
	}
	var command []string
	count, err := strconv.ParseUint(strings.TrimSpace(line[1:]), 10, 16)
	for err == nil && len(command) < int(count) {
		var length uint64
		if line, err = stream.ReadString('\n'); err != nil {
			break
		}
		if length, err = strconv.ParseUint(strings.TrimSpace(line[1:]), 10, 24); err != nil {
			break
		}
		argument := make([]byte, length+2)
		_, err = io.ReadFull(stream, argument)
		command = append(command, string(argument[:length]))
	}
	return command, err
}

// A stateMachine is a map in memory. The library restores the last snapshot and replays the log.
type stateMachine struct {
	mutex  sync.Mutex
	values map[string]string
}

// Apply returns the reply to a SET or a DEL.
func (machine *stateMachine) Apply(entry *raft.Log) interface{} {
	command, err := readCommand(bufio.NewReader(bytes.NewReader(entry.Data)))
	check(err)
	machine.mutex.Lock()
	defer machine.mutex.Unlock()
	if command[0] == "SET" {
		machine.values[command[1]] = command[2]
		return "+OK\r\n"
	}
	if _, exists := machine.values[command[1]]; !exists {
		return ":0\r\n"
	}
	delete(machine.values, command[1])
	return ":1\r\n"
}

func (machine *stateMachine) get(key string) string {
	machine.mutex.Lock()
	defer machine.mutex.Unlock()
	if value, exists := machine.values[key]; exists {
		return fmt.Sprintf("$%d\r\n%s\r\n", len(value), value)
	}
	return "$-1\r\n"
}

func (machine *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	machine.mutex.Lock()
	defer machine.mutex.Unlock()
	var encoded bytes.Buffer
	err := gob.NewEncoder(&encoded).Encode(machine.values)
	return snapshot(encoded.Bytes()), err
}

func (machine *stateMachine) Restore(source io.ReadCloser) error {
	defer source.Close()
	values := map[string]string{}
	if err := gob.NewDecoder(source).Decode(&values); err != nil {
		return err
	}
	machine.mutex.Lock()
	defer machine.mutex.Unlock()
	machine.values = values
	return nil
}

type snapshot []byte

func (encoded snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(encoded); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

func (snapshot) Release() {}

type server struct {
	raft    *raft.Raft
	machine *stateMachine
}

// await bounds the wait for a commit. The timeouts of the library bound only the wait for its queue.
func await(future raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- future.Error() }()
	select {
	case err := <-done:
		return err
	case <-time.After(requestTimeout):
		return errors.New("the request timed out")
	}
}

func (server *server) executeAsLeader(command []string) (string, error) {
	if command[0] == "GET" {
		if err := await(server.raft.Barrier(requestTimeout)); err != nil {
			return "", err
		}
		return server.machine.get(command[1]), nil
	}
	future := server.raft.Apply(encodeCommand(command), requestTimeout)
	if err := await(future); err != nil {
		return "", err
	}
	return future.Response().(string), nil
}

// forward uses a new connection for each request.
func (server *server) forward(command []string) (string, error) {
	host, _, err := net.SplitHostPort(string(server.raft.Leader()))
	if err != nil {
		return "", errNoLeader
	}
	connection, err := net.DialTimeout("tcp", net.JoinHostPort(host, forwardPort), requestTimeout)
	if err != nil {
		return "", err
	}
	defer connection.Close()
	connection.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := connection.Write(encodeCommand(command)); err != nil {
		return "", err
	}
	var reply string
	err = gob.NewDecoder(connection).Decode(&reply)
	return reply, err
}

// attempt replies with tryAgain if the command had no effect. A write that fails otherwise may still be committed.
func (server *server) attempt(command []string, mayForward bool) string {
	execute := server.executeAsLeader
	if mayForward && server.raft.State() != raft.Leader {
		execute = server.forward
	}
	reply, err := execute(command)
	switch {
	case err == nil:
		return reply
	case err == errNoLeader || err == raft.ErrNotLeader || err == raft.ErrLeadershipTransferInProgress:
		return fmt.Sprintf("%s %v\r\n", tryAgain, err)
	case command[0] == "GET":
		return fmt.Sprintf("-CLUSTERDOWN %v\r\n", err)
	}
	return fmt.Sprintf("-ERR the outcome is unknown: %v\r\n", err)
}

// execute waits for a leader, because maintain causes elections without any fault.
func (server *server) execute(command []string) string {
	command[0] = strings.ToUpper(command[0])
	if command[0] == "PING" {
		return "+PONG\r\n"
	}
	if len(command) != map[string]int{"GET": 2, "SET": 3, "DEL": 2}[command[0]] {
		return "-ERR unknown command\r\n"
	}
	for deadline := time.Now().Add(requestTimeout); ; time.Sleep(retryPause) {
		reply := server.attempt(command, true)
		if !strings.HasPrefix(reply, tryAgain) || time.Now().After(deadline) {
			return reply
		}
	}
}

func (server *server) serveClient(connection net.Conn) {
	stream := bufio.NewReader(connection)
	for {
		command, err := readCommand(stream)
		if err != nil {
			return
		}
		if len(command) == 0 {
			continue
		}
		io.WriteString(connection, server.execute(command))
	}
}

func (server *server) serveFollower(connection net.Conn) {
	if command, err := readCommand(bufio.NewReader(connection)); err == nil && len(command) > 0 {
		gob.NewEncoder(connection).Encode(server.attempt(command, false))
	}
}

func listen(address string, serve func(net.Conn)) {
	listener, err := net.Listen("tcp", address)
	check(err)
	for {
		connection, err := listener.Accept()
		check(err)
		go func() {
			defer connection.Close()
			serve(connection)
		}()
	}
}

// maintain runs on every member. The library refuses what only a leader may do.
func maintain(node *raft.Raft, members []raft.Server) {
	var enabled []func() raft.Future
	for _, operation := range []func() raft.Future{
		func() raft.Future { return node.Snapshot() },
		func() raft.Future { return node.LeadershipTransfer() },
		func() raft.Future { return node.DemoteVoter(members[rand.Intn(len(members))].ID, 0, requestTimeout) },
	} {
		if rand.Intn(2) == 0 {
			enabled = append(enabled, operation)
		}
	}
	for {
		time.Sleep(time.Duration(200+rand.Intn(1800)) * time.Millisecond)
		current := node.GetConfiguration()
		if current.Error() != nil {
			continue
		}
		isComplete := true
		for _, member := range current.Configuration().Servers {
			if member.Suffrage != raft.Voter {
				isComplete = false
				await(node.AddVoter(member.ID, member.Address, 0, requestTimeout))
			}
		}
		if isComplete && len(enabled) > 0 && rand.Intn(2) == 0 {
			await(enabled[rand.Intn(len(enabled))]())
		}
	}
}

func sampleConfig(id raft.ServerID) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = id
	config.LogLevel = "INFO"
	// By default, a leader that demotes itself shuts down.
	config.ShutdownOnRemove = false
	config.HeartbeatTimeout = 250 * time.Millisecond
	config.ElectionTimeout = 250 * time.Millisecond
	config.LeaderLeaseTimeout = 200 * time.Millisecond
	config.SnapshotInterval = 500 * time.Millisecond
	config.SnapshotThreshold = uint64(pick(20, 100, 8192))
	config.TrailingLogs = uint64(pick(1, 10, 10240))
	config.MaxAppendEntries = pick(4, 64)
	return config
}

func fsyncDirectory() {
	directory, err := os.Open(".")
	check(err)
	check(directory.Sync())
	check(directory.Close())
}

// openStore creates the store under a temporary name, because neither Bolt's creation of a file nor the two writes
// of the bootstrap are atomic.
func openStore(bootstrap func(*raftboltdb.BoltStore) error) *raftboltdb.BoltStore {
	if _, err := os.Stat("raft.db"); os.IsNotExist(err) {
		check(os.RemoveAll("raft.db.tmp"))
		store, err := raftboltdb.NewBoltStore("raft.db.tmp")
		check(err)
		check(bootstrap(store))
		check(store.Close())
		check(os.Rename("raft.db.tmp", "raft.db"))
	}
	fsyncDirectory()
	store, err := raftboltdb.NewBoltStore("raft.db")
	check(err)
	return store
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: server ID HOST,HOST,...")
	}
	var seed int64
	check(binary.Read(cryptorand.Reader, binary.LittleEndian, &seed))
	rand.Seed(seed)
	var members []raft.Server
	var own *net.TCPAddr
	for index, host := range strings.Split(os.Args[2], ",") {
		address, err := net.ResolveTCPAddr("tcp4", net.JoinHostPort(host, raftPort))
		check(err)
		id := strconv.Itoa(index + 1)
		members = append(members, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address.String())})
		if id == os.Args[1] {
			own = address
		}
	}
	if own == nil {
		log.Fatalf("there is no host with the id %s", os.Args[1])
	}
	config := sampleConfig(raft.ServerID(os.Args[1]))
	transport, err := raft.NewTCPTransport(own.String(), own, 3, requestTimeout, os.Stderr)
	check(err)
	snapshots, err := raft.NewFileSnapshotStore(".", 2, os.Stderr)
	check(err)
	store := openStore(func(store *raftboltdb.BoltStore) error {
		return raft.BootstrapCluster(config, store, store, snapshots, transport, raft.Configuration{Servers: members})
	})
	machine := &stateMachine{values: map[string]string{}}
	node, err := raft.NewRaft(config, machine, store, store, snapshots, transport)
	check(err)
	go maintain(node, members)
	server := &server{raft: node, machine: machine}
	go listen(net.JoinHostPort(own.IP.String(), forwardPort), server.serveFollower)
	port := os.Getenv("PORT")
	if port == "" {
		port = "7000"
	}
	listen(":"+port, server.serveClient)
}
