// Judge finds the consistency guarantees of a store from the history that its clients saw. Without flags it runs a
// small replicated register with one bug after the other, and a small database with one isolation level after the
// other. For each history it prints the strongest model that the history satisfies. It also prints the fewest
// operations that violate the next stronger model, and draws the history on a page.
//
//	go run ./examples/judge [-bug name] [-seed 2] [-out directory]
//	go run ./examples/judge -file history.edn -format jepsen    judges a published history instead
//
// With -file it exits with 0 only for a history that is linearizable, or strictly serializable. It exits with 1 for a history that is
// violated, undecided or empty.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coterie-go/coterie/replication/consistency"
)

const about = "Finds the strongest consistency model that a recorded history satisfies, and the fewest operations that violate the next stronger one."

func main() {
	var j judge
	bug := flag.String("bug", "", "run only this store or database")
	seed := flag.Uint64("seed", 2, "the random seed of the runs")
	file := flag.String("file", "", "judge this history instead; exit with 1 unless the strongest model holds")
	format := flag.String("format", "json", "of the file: json (text values), jepsen, jepsen-txn, jepsen-mutex, jepsen-multi-register or porcupine")
	flag.StringVar(&j.out, "out", tempPath("coterie-judge"), "directory for the pages")
	flag.StringVar(&j.initial, "initial", "", "first value of each register of a jepsen-multi-register file (default nil)")
	flag.DurationVar(&j.timeout, "patience", 20*time.Second, "how long to search in one history")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	if *file != "" {
		if err = j.file(*file, *format); err == nil && !j.holds {
			err = errors.New("the history is violated, undecided or empty")
		}
	} else {
		err = j.runs(*bug, *seed)
	}
	fmt.Print(j.text.String())
	if err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		os.Exit(1)
	}
}

// tempPath returns a path in the directory for temporary files. It is in a private directory if another user has taken the name.
func tempPath(name string) string {
	dir, now := os.TempDir(), time.Now()
	if err := os.Chtimes(filepath.Join(dir, name), now, now); os.IsPermission(err) { // only the owner may set the times
		if private, err := os.MkdirTemp("", "coterie-"); err == nil {
			dir = private
		}
	}
	return filepath.Join(dir, name)
}

// judge collects verdicts as text and writes pages.
type judge struct {
	text    strings.Builder
	out     string        // directory for the pages
	timeout time.Duration // for one history
	initial string        // first value of each register of a multi-register; empty for nil
	holds   bool          // the last history has operations, and satisfies the strongest model
}

// file judges a history from a file.
func (j *judge) file(path, format string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	name := filepath.Base(path)
	var h history
	switch format {
	case "json":
		h, err = consistency.ReadJSON[access, response](f)
	case "jepsen":
		h, err = consistency.ReadJepsenRegisters(f)
	case "jepsen-mutex":
		h, err = consistency.ReadJepsenMutex(f)
	case "jepsen-multi-register":
		return j.multiRegister(name, f)
	case "porcupine":
		h, err = consistency.ReadPorcupineLog(f)
	case "jepsen-txn":
		var txns consistency.TxnHistory
		if txns, err = consistency.ReadJepsenTxns(f); err != nil {
			return err
		}
		return j.txns(name, txns)
	default:
		return fmt.Errorf("unknown format %q", format)
	}
	if err != nil {
		return err
	}
	return j.registers(name, h, consistency.KV()) // the register model with most operations
}

// multiRegister judges a history whose operations read and write several registers at once.
func (j *judge) multiRegister(name string, r io.Reader) error {
	h, err := consistency.ReadJepsenMultiRegister(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.timeout)
	defer cancel()
	m := consistency.MultiRegister(j.initial)
	result, err := consistency.Shrink(ctx, h, m)
	if err != nil {
		return err
	}
	j.holds = len(h) > 0 && result.Verdict == consistency.Holds
	if result.Verdict == consistency.Unknown {
		fmt.Fprintf(&j.text, "  %d operations; undecided\n  undecided: %s\n", len(h), result.Model)
	} else {
		fmt.Fprintf(&j.text, "  %d operations; %v\n%s", len(h), result, indent(consistency.Lines(h, result.Ops, m)))
	}
	return j.page(name, consistency.Draw(h, m, result))
}

// registers judges a history of registers.
func (j *judge) registers(name string, h history, m model) error {
	if len(h) == 0 {
		j.text.WriteString("  0 operations; nothing to judge\n\n")
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.timeout)
	defer cancel()
	v, err := place(ctx, h, m)
	if err != nil {
		return err
	}
	fmt.Fprintf(&j.text, "  %d operations; %v\n", len(h), v)
	if len(v.undecided) > 0 {
		fmt.Fprintf(&j.text, "  undecided: %s\n", strings.Join(v.undecided, ", "))
	}
	if v.broken.Verdict == consistency.Violated {
		fmt.Fprintf(&j.text, "  not %s: %s\n%s", v.broken.Model, v.broken.Reason, indent(consistency.Lines(h, v.broken.Ops, m)))
	}
	shown := v.broken
	if j.holds = shown.Model == ""; j.holds {
		shown = consistency.Result{Model: v.strongest, Verdict: consistency.Holds}
	}
	return j.page(name, consistency.Draw(h, m, shown))
}

// txns judges a history of transactions.
func (j *judge) txns(name string, h consistency.TxnHistory) error {
	if len(h) == 0 {
		j.text.WriteString("  0 transactions; nothing to judge\n\n")
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.timeout)
	defer cancel()
	result, kept, err := consistency.ShrinkTxns(ctx, h, consistency.ListAppend)
	if errors.Is(err, consistency.ErrHistory) { // perhaps they are registers
		result, kept, err = consistency.ShrinkTxns(ctx, h, consistency.ReadWrite)
	}
	if err != nil {
		return err
	}
	j.holds = result.Verdict == consistency.Holds && result.Strongest == consistency.StrictSerializable
	drawing := consistency.DrawTxns(h, result)
	if result.Verdict == consistency.Unknown {
		fmt.Fprintf(&j.text, "  %d transactions; undecided\n", len(h))
		return j.page(name, drawing)
	}
	fmt.Fprintf(&j.text, "  %d transactions; strongest: %v\n", len(h), result.Strongest)
	for _, a := range result.Anomalies {
		if a.Forbids != result.Strongest+1 {
			continue
		}
		fmt.Fprintf(&j.text, "  not %v: %s: %s\n", a.Forbids, a.Kind, a.Reason)
		for _, t := range kept {
			fmt.Fprintf(&j.text, "  %6d  client %d: %v\n", t, h[t].Client, drawing.Bars[t].Label)
		}
		break
	}
	return j.page(name, drawing)
}

// page writes a drawing to a file and prints the file's name.
func (j *judge) page(name string, d consistency.Drawing) (err error) {
	if err := os.MkdirAll(j.out, 0o755); err != nil {
		return err
	}
	path := filepath.Join(j.out, name+".html")
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	fmt.Fprintf(&j.text, "  picture: %s\n\n", path)
	return d.WriteHTML(f)
}

type (
	access   = consistency.Access[string]
	response = consistency.Answer[string]
	history  = consistency.History[access, response]
	model    = consistency.Model[string, access, response]
)
