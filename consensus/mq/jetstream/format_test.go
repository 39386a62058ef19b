package jetstream

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

var update = flag.Bool("update", false, "write the golden file of a new format")

func TestGoldenFormats(t *testing.T) {
	var all entries
	for _, d := range []mq.Declaration{mq.Queue{Name: "q", Filter: mq.Eq("a", "b")}, mq.Log{Name: "l", Topics: []string{">"}}} {
		e, err := newEntry(d)
		require.NoError(t, err)
		all = append(all, e)
	}
	data, err := all.encode()
	require.NoError(t, err)
	m := encode((&Broker{cfg: Config{Prefix: "mq"}}).streamName("q", 0), "id", mq.Delivery{LastError: "e", Message: mq.Message{
		Topic: "t", Key: "k", ID: "id", ReplyTo: "r", CorrelationID: "c", Attributes: map[string]string{"a": "\r\n"},
	}})
	got := fmt.Sprintf("%s\n%s %v\n", data, m.Subject, m.Header)
	if *update {
		require.NoError(t, os.WriteFile("testdata/format1.golden", []byte(got), 0o644))
	}
	want, err := os.ReadFile("testdata/format1.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestMalformedAndNewerDataIsRefused(t *testing.T) {
	for _, data := range []string{"", "0", "1%", "1[null]", "1[{}]", `1[{"Log":{}}]`} {
		_, err := decodeCatalog([]byte(data))
		require.Error(t, err, data)
	}
	_, err := decodeCatalog([]byte("2"))
	require.ErrorAs(t, err, new(*coterie.FormatError))
	_, err = decode(nats.Header{fieldsHeader: {"3"}}, nil)
	require.ErrorAs(t, err, new(*coterie.FormatError))
}
