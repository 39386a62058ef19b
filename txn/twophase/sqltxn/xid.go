package sqltxn

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/txn"
)

// xid names the branch of a transaction in one database. XA has two parts of 64 bytes, and PostgreSQL has one of 199 bytes.
// The statements take no placeholders, so both parts have only characters that need no quoting.
type xid struct {
	id       txn.ID
	journal  uint64 // the identity of the journal or the table with the decision
	began    int64  // in Unix seconds; XA RECOVER gives no time
	database string // two databases of one server share their identifiers

	table   uint64 // the identity of the table in the branch's own database; 0 if a journal decides
	decides bool   // the branch has the row of the decision
}

const (
	maxGlobal   = 64
	namePattern = `[A-Za-z0-9_-]{1,24}`
)

var (
	databaseName = regexp.MustCompile(`^` + namePattern + `$`)
	branchPart   = regexp.MustCompile(`^coterie(2?)\.([0-9a-f]{16})\.(\d+)\.(` + namePattern + `)$`)
	tableGlobal  = regexp.MustCompile(`^([0-9a-f]{32})\.([0-9a-f]{16})(\.decides)?$`)
	randomIDs    = regexp.MustCompile(`^[0-9a-f]{32}$`)
)

func newXID(id txn.ID, journal uint64, database string) xid {
	return xid{id: id, journal: journal, began: max(time.Now().Unix(), 0), database: database}
}

// randomID names a transaction that a table decides.
func randomID() txn.ID {
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails
	return txn.ID(hex.EncodeToString(b[:]))
}

func identityName(identity uint64) string { return fmt.Sprintf("%016x", identity) }

func (x xid) usesTable() bool { return x.table != 0 }

func (x xid) global() string {
	global := strings.ReplaceAll(url.QueryEscape(string(x.id)), "%2F", "/")
	if x.usesTable() {
		global += "." + identityName(x.table)
	}
	if x.decides {
		global += ".decides"
	}
	return global
}

// branch returns the branch qualifier. Its prefix says where the decision is: coterie for a journal, and coterie2 for a table.
func (x xid) branch() string {
	prefix := "coterie"
	if x.usesTable() {
		prefix = "coterie2"
	}
	return fmt.Sprintf("%s.%016x.%d.%s", prefix, x.journal, x.began, x.database)
}

func (x xid) age() time.Duration { return max(time.Since(time.Unix(x.began, 0)), 0) }

// parseXID reports false for the identifier of other software.
func parseXID(global, branch string) (x xid, ok bool) {
	parts := branchPart.FindStringSubmatch(branch)
	if parts == nil {
		return x, false
	}
	// After an error the parts differ below.
	id, _ := url.QueryUnescape(global)
	x.id = txn.ID(id)
	x.journal, _ = strconv.ParseUint(parts[2], 16, 64)
	x.began, _ = strconv.ParseInt(parts[3], 10, 64)
	x.database = parts[4]
	if fields := tableGlobal.FindStringSubmatch(global); fields != nil && parts[1] == "2" {
		x.id = txn.ID(fields[1])
		x.table, _ = strconv.ParseUint(fields[2], 16, 64)
		x.decides = fields[3] != ""
	}
	return x, x.global() == global && x.branch() == branch
}
