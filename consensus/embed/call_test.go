package embed

import (
	"bytes"
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// The decoders are used again, so no text may leave a trace for the next text.
func TestDecodeStrictlyAgreesWithAFreshDecoder(t *testing.T) {
	type target struct {
		Key  blob `json:"key"`
		Rest any  `json:"rest"`
	}
	value := rapid.SampledFrom([]string{
		`{"key":"a"}`, `{"key":{"base64":"/w=="}}`, `{"key":7}`, `{"rest":[1.0,{}]}`, `{"other":1}`, `12`, `null`, `"a"`, `[]`,
	})
	space := rapid.SampledFrom([]string{"", "\n", string(bytes.Repeat([]byte(" "), 5000))})
	rapid.Check(t, func(t *rapid.T) {
		for range 5 {
			text := []byte(space.Draw(t, "before") + value.Draw(t, "value") + space.Draw(t, "after"))
			fresh := json.NewDecoder(bytes.NewReader(text))
			fresh.DisallowUnknownFields()
			fresh.UseNumber()
			var want, got target
			if err := fresh.Decode(&want); err != nil {
				require.EqualError(t, decodeStrictly(text, &got), err.Error())
				continue
			}
			require.NoError(t, decodeStrictly(text, &got))
			require.Equal(t, want, got)
		}
	})
}

// Scripts may compare answers as text. So the order of the fields and the empty fields are pinned.
func TestResultsKeepTheirText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := singleSite(t, nil)
		const a = `{"key":"a","value":"","create":1,"mod":1,"version":1}`
		for _, step := range []struct{ request, body, response string }{
			{"GET /v1/kv", "", `{"count":0,"kvs":[],"revision":0}`},
			{
				"POST /v1/txn", `{"then":[{"put":{"key":"a"}},{"put":{"key":"b"}},{"get":{"key":"a"}},{"delete":{"key":"c"}}]}`,
				`{"published":[],"results":[{"key":"a"},{"key":"b"},{"count":1,"kvs":[` + a + `]},{"count":0,"kvs":[]}],"revision":1,"succeeded":true}`,
			},
			{"GET /v1/kv?limit=1", "", `{"count":2,"kvs":[` + a + `],"next":"a\u0000","revision":1}`},
		} {
			require.Equal(t, step.response+"\n", s.do(step.request, step.body).body)
		}
	})
}
