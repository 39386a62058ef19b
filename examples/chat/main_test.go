package main

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
)

func startBrokers(t *testing.T, network *transport.Network, voters map[coterie.NodeID]string) (brokers []*mq.Client) {
	t.Helper()
	for _, id := range slices.Sorted(maps.Keys(voters)) {
		store, _ := mq.New(mq.Config{})
		link := transport.NewMux(network.Join(id))
		node, err := raft.Start(raft.Config{ID: id, Voters: voters, Transport: link.Channel(1), StateMachine: store, Dir: t.TempDir()})
		require.NoError(t, err)
		t.Cleanup(func() { node.Close(); link.Close() })
		broker, _ := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
		brokers = append(brokers, broker)
	}
	return brokers
}

type user struct {
	net.Conn
	*bufio.Scanner
}

func (u user) say(line string) { go io.WriteString(u, line+"\r\n") }
func (u user) next() string    { u.Scan(); return u.Text() }

func join(t *testing.T, broker *mq.Client, nick string) user {
	t.Helper()
	near, far := net.Pipe()
	go converse(t.Context(), broker, far)
	near.SetDeadline(time.Now().Add(10 * time.Minute))
	u := user{near, bufio.NewScanner(near)}
	for u.say("NICK " + nick + "\r\nUSER u 0 * :U\r\nJOIN #Go"); !strings.Contains(u.next(), " 366 "); {
		require.NotEmpty(t, u.Text())
	}
	return u
}

func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		brokers := startBrokers(t, network, map[coterie.NodeID]string{"a": "", "b": "", "c": ""})
		ann, bob, deaf := join(t, brokers[0], "ann"), join(t, brokers[1], "bob"), join(t, brokers[1], "deaf")
		const head = ":ann!user@chat PRIVMSG #go :"

		begin, longest := time.Now(), strings.Repeat("é", 248)+"x"
		ann.say("PRIVMSG #go :" + longest + "x\r\nPRIVMSG #go :" + longest)
		require.Contains(t, ann.next(), " 417 ")
		one, two := bob.next(), bob.next()
		require.True(t, len(one) <= maxLine-2 && utf8.ValidString(one))
		require.Equal(t, head+longest, one+strings.TrimPrefix(two, head))
		require.Less(t, time.Since(begin), time.Second, "a client that does not read delays nobody")
		time.Sleep(6 * time.Second)
		require.False(t, deaf.Scan())

		network.Cut("a", "b")
		network.Cut("a", "c")
		ann.say("PRIVMSG #go :alone\rQUIT\r\nPING :stored")
		require.Contains(t, ann.next(), "Your message waits")
		time.Sleep(time.Minute)
		network.Heal("a", "b")
		network.Heal("a", "c")
		require.Contains(t, ann.next(), "has arrived")
		require.Contains(t, ann.next(), "PONG")
		ann.say("PRIVMSG #go :last")
		late := join(t, brokers[2], "late")
		require.Equal(t, []string{one, two}, []string{late.next(), late.next()})
		for _, u := range []user{bob, late} {
			require.Equal(t, []string{head + "aloneQUIT", head + "last"}, []string{u.next(), u.next()})
		}
	})
}

func TestAFullServerRejectsClients(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	go accept(t.Context(), nil, listener, 1)
	for _, step := range [][2]string{{"PING\r\n", "PONG"}, {"", "is full"}} {
		socket, err := net.Dial("tcp", listener.Addr().String())
		require.NoError(t, err)
		defer socket.Close()
		io.WriteString(socket, step[0])
		require.Contains(t, user{socket, bufio.NewScanner(socket)}.next(), step[1])
	}
}

func TestII(t *testing.T) {
	if _, err := exec.LookPath("ii"); err != nil {
		t.Skip("ii is not installed")
	}
	broker, dir := startBrokers(t, transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]string{"a": ""})[0], t.TempDir()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	ii := exec.CommandContext(t.Context(), "ii", "-s", "127.0.0.1", "-p", fmt.Sprint(listener.Addr().(*net.TCPAddr).Port), "-n", "ann", "-i", dir)
	require.NoError(t, ii.Start())
	t.Cleanup(func() { ii.Wait() })
	socket, err := listener.Accept()
	require.NoError(t, err)
	go converse(t.Context(), broker, socket)
	bob := join(t, broker, "bob")
	bob.say("PRIVMSG #go :question")
	for _, step := range [][3]string{{"", "Welcome", "/j #go"}, {"#go", "<bob> question", "answer"}} {
		directory := filepath.Join(dir, "127.0.0.1", step[0])
		shown := func() bool { out, _ := os.ReadFile(directory + "/out"); return strings.Contains(string(out), step[1]) }
		require.Eventually(t, shown, time.Minute, time.Millisecond)
		require.NoError(t, os.WriteFile(directory+"/in", []byte(step[2]+"\n"), 0o600))
	}
	require.Equal(t, ":ann!user@chat PRIVMSG #go :answer", bob.next())
}
