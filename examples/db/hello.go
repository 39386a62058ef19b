package main

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/tidwall/redcon"
)

// hello chooses the protocol of the connection, and describes the server. An error changes nothing.
func (c *conn) hello(args [][]byte) any {
	if len(args) > 0 {
		protocol, _ := integer(args[0])
		if protocol != 2 && protocol != 3 {
			return errors.New("NOPROTO unsupported protocol version")
		}
		onlyName := len(args) == 3 && strings.EqualFold(string(args[1]), "setname") // no command shows the name
		if len(args) > 1 && !onlyName {
			return errors.New("ERR this server has no passwords, and HELLO takes only SETNAME")
		}
		c.protocol = int(protocol)
	}
	return c.mapOf(map[string]any{
		"server": "db", "proto": redcon.SimpleInt(c.protocol), "mode": "standalone", "role": "master", "modules": []string{},
		"version": "6.0.0", // clients choose their commands by the version of Redis; this is the first with HELLO
	})
}

// encoded is a reply in RESP.
type encoded []byte

// MarshalRESP implements redcon.Marshaler.
func (e encoded) MarshalRESP() []byte { return e }

var lineEnd = []byte("\r\n")

// mapOf encodes a map. RESP2 has a flat array in its place, and only the first line differs.
func (c *conn) mapOf(fields map[string]any) encoded {
	array := redcon.AppendAny(nil, fields)
	if c.protocol == 2 {
		return array
	}
	_, pairs, _ := bytes.Cut(array, lineEnd)
	return fmt.Appendf(nil, "%%%d\r\n%s", len(fields), pairs)
}

// appendReply passes a shard's reply on. Shards answer in RESP2, so that their logs are the same for all clients.
// Of their types, only the null differs in RESP3.
func (c *conn) appendReply(reply []byte) {
	for c.protocol == 3 && len(reply) > 0 {
		line, rest, _ := bytes.Cut(reply, lineEnd)
		if string(line) == "$-1" {
			c.out = append(c.out, "_\r\n"...)
			reply = rest
			continue
		}
		if line[0] == '$' { // a value may hold any bytes
			size, _ := integer(line[1:])
			rest = rest[int(size)+len(lineEnd):]
		}
		c.out = append(c.out, reply[:len(reply)-len(rest)]...)
		reply = rest
	}
	c.out = append(c.out, reply...)
}
