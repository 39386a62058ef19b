// Command coterie runs a node of package embed, and talks to a cluster over HTTP.
//
//	coterie serve -dev
//	coterie put greeting hello
//	coterie get greeting
//
// Run it without arguments for all commands and the exit codes. docs/operations.md has the procedures.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// command is one use of the program. Its function adds flags to the run, and then calls parse.
type command struct {
	name, args, help string
	do               func(r *run) error
}

func commands() []command {
	return []command{
		{"serve", "", "run a node; -dev runs one in memory", serve},
		{"certs", "NAME[=HOST,...]...", "make an authority, and certificates for nodes and clients", certs},
		{"inspect", "DIR", "read the directory of a stopped node, and change nothing", inspect},
		{"status", "", "show the members with their versions, the leader and the stores", status},
		{"health", "", "fail if a member is silent, is not ready, or has a warning", health},
		{"member list", "", "show the members", status},
		{"member add", "ID ADDRESS", "add a node; it votes once it has caught up", plain("PUT /v1/admin/members/{}?address={}")},
		{"member remove", "ID", "take a node out of the cluster", plain("DELETE /v1/admin/members/{}")},
		{"member move", "ID ADDRESS", "give a member another address", plain("POST /v1/admin/members/{}/move?address={}")},
		{"member lead", "ID", "hand the leadership over", plain("POST /v1/admin/handover?to={}")},
		{"member compare", "", "check that all members have equal states", plain("POST /v1/admin/compare")},
		{"get", "KEY", "print a value, or with -prefix all keys that begin so", get},
		{"put", "KEY VALUE", "write a value; - reads it from the standard input", plain("PUT /v1/kv/{} {}", "lease")},
		{"del", "KEY", "delete a key, or with -prefix all keys that begin so", del},
		{"watch", "KEY", "print each change of a key, or with -prefix of all keys that begin so", watch},
		{"queue list", "", "show all queues with their settings, and the logs and groups", plain("GET /v1/queues")},
		{"queue declare", "NAME SETTINGS", `make or change a queue, as in '{"topics": ["order.*"]}'`, plain("PUT /v1/queues/{} {}")},
		{"queue info", "NAME", "show the counters and settings of a queue", plain("GET /v1/queues/{}")},
		{"queue publish", "TOPIC BODY", "publish a message; - reads the standard input", plain("POST /v1/topics/{} {}", "key", "id", "delay")},
		{"queue take", "NAME", "take messages, and print their tokens", plain("POST /v1/queues/{}/take", "max", "wait")},
		{"queue ack", "NAME TOKEN", "acknowledge a message", plain("POST /v1/queues/{}/ack/{}")},
		{"queue peek", "NAME", "show messages without taking them", plain("GET /v1/queues/{}/messages", "max", "after")},
		{"queue redrive", "NAME", "move the dead letters of a queue back into it", plain("POST /v1/queues/{}/redrive")},
		{"queue purge", "NAME", "remove all messages of a queue", plain("POST /v1/queues/{}/purge")},
		{"queue delete", "NAME", "remove a queue with its messages", plain("DELETE /v1/queues/{}")},
		{"backup", "DIR", "add a backup of the cluster to a directory, and verify it", takeBackup},
		{"backups", "DIR", "list the backups of a directory", listBackups},
		{"restore", "DIR", "load the newest backup of a directory into an empty cluster", restore},
		{"recover", "ID...", "make these nodes the whole cluster, after the majority is lost for good", recoverCluster},
		{"compact", "", "free the disks: drop the old revisions, and take a snapshot on each member", compact},
		{"version", "", "show the version of this program", version},
	}
}

// The exit codes beside 0.
const (
	exitFailed  = 1
	exitUsage   = 2
	exitMissing = 3
	exitUnknown = 4
)

// exitError is an error with another code than exitFailed.
type exitError struct {
	code int
	error
}

// run is one call of the program.
type run struct {
	command
	ctx      context.Context
	flags    *flag.FlagSet
	words    []string // the arguments after the name of the command; after parse, those that are not flags
	in       io.Reader
	out, log io.Writer
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	os.Exit(execute(&run{ctx: ctx, words: os.Args[1:], in: os.Stdin, out: os.Stdout, log: os.Stderr}))
}

func execute(r *run) (code int) {
	r.log = &escaper{raw: r.log}
	if terminal(r.out) { // a pipe gets the exact bytes of a value
		r.out = &escaper{raw: r.out}
	}
	for _, c := range commands() {
		if name := strings.Fields(c.name); len(r.words) >= len(name) && slices.Equal(r.words[:len(name)], name) {
			r.command, r.words = c, r.words[len(name):]
			break
		}
	}
	if r.do == nil {
		return r.overview()
	}
	r.flags = flag.NewFlagSet(r.name, flag.ContinueOnError)
	r.flags.SetOutput(io.Discard)
	err := r.do(r)
	if errors.Is(err, flag.ErrHelp) {
		_, _ = fmt.Fprintf(r.out, "coterie %s [flags] %s\n\n%s\n\n", r.name, r.args, r.help)
		r.flags.SetOutput(r.out)
		r.flags.PrintDefaults()
		return 0
	}
	if err == nil {
		return 0
	}
	_, _ = fmt.Fprintf(r.log, "coterie %s: %s\n", r.name, oneLine.Replace(asFlags.Replace(err.Error())))
	if exit, ok := errors.AsType[exitError](err); ok {
		return exit.code
	}
	return exitFailed
}

func (r *run) overview() (code int) {
	out := r.out
	if len(r.words) != 1 || !slices.Contains([]string{"help", "-h", "-help", "--help"}, r.words[0]) {
		out, code = r.log, exitUsage
		_, _ = fmt.Fprintf(out, "coterie: %q is not a command.\n\n", strings.Join(r.words[:min(len(r.words), 2)], " "))
	}
	for _, c := range commands() {
		_, _ = fmt.Fprintf(out, "  %-28s %s\n", c.name+" "+c.args, c.help)
	}
	_, _ = fmt.Fprint(out, "\nEach command explains its flags with -h. The flags follow the command.\n"+
		"Exit codes: 0 done, 1 failed, 2 wrong usage, 3 no such key or queue, 4 it is unknown whether the change happened.\n")
	return code
}

// parse reads the flags, also between the arguments, and counts the arguments.
func (r *run) parse() error {
	var args []string
	for rest := r.words; len(rest) > 0; {
		if err := r.flags.Parse(rest); err != nil {
			return r.usage(err)
		}
		taken := len(rest) - r.flags.NArg()
		if taken > 0 && rest[taken-1] == "--" || taken == len(rest) {
			args = append(args, rest[taken:]...)
			break
		}
		args, rest = append(args, rest[taken]), rest[taken+1:]
	}
	r.words = args
	if want := len(strings.Fields(r.args)); len(args) < want || len(args) > want && !strings.HasSuffix(r.args, "...") {
		return r.usage(fmt.Errorf("want the arguments [%s], got %q", r.args, args))
	}
	return nil
}

func (r *run) usage(err error) error {
	if errors.Is(err, flag.ErrHelp) {
		return err
	}
	return exitError{exitUsage, fmt.Errorf("%w; see coterie %s -h", err, r.name)}
}

// asFlags names the fields of embed.Config in a text as the flags that set them.
var asFlags = strings.NewReplacer(
	"Config.ID", "-id", "Config.Dir", "-dir", "Config.Peers", "-peers", "Config.Found", "-found", "Config.Join", "-join", "Config.Listen", "-listen",
	"Config.Hosts", "-hosts", "Config.MaxWaiting", "-max-waiting", "Config.ElectionTimeout", "-election-timeout",
	"Config.IdempotencyBytes", "-idempotency-bytes", "Config.LogBytes", "-raft-log-bytes", "give RestoreWithGap a gap", "give -gap",
	"Config.CertFile, KeyFile and RootsFile", "-cert-file, -key-file and -roots-file",
	"set TLS, or set Insecure", "give -cert-file, -key-file and -roots-file, which coterie certs makes, or -insecure",
	"use https, or set Insecure", "use https with -roots-file, -cert-file and -key-file, or give -insecure",
)
