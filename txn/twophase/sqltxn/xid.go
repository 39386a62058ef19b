package sqltxn

import (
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
	journal  uint64 // the identity of the instance
	began    int64  // in Unix seconds; XA RECOVER gives no time
	database string // two databases of one server share their identifiers
}

const (
	maxGlobal   = 64
	namePattern = `[A-Za-z0-9_-]{1,24}`
)

var (
	databaseName = regexp.MustCompile(`^` + namePattern + `$`)
	branchPart   = regexp.MustCompile(`^coterie\.([0-9a-f]{16})\.(\d+)\.(` + namePattern + `)$`)
)

func newXID(id txn.ID, journal uint64, database string) xid {
	return xid{id, journal, max(time.Now().Unix(), 0), database}
}

func (x xid) global() string { return strings.ReplaceAll(url.QueryEscape(string(x.id)), "%2F", "/") }

func (x xid) branch() string {
	return fmt.Sprintf("coterie.%016x.%d.%s", x.journal, x.began, x.database)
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
	x.journal, _ = strconv.ParseUint(parts[1], 16, 64)
	x.began, _ = strconv.ParseInt(parts[2], 10, 64)
	x.database = parts[3]
	return x, x.global() == global && x.branch() == branch
}
