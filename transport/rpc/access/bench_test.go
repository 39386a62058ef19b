package access_test

import (
	"testing"

	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func BenchmarkAdmit(b *testing.B) {
	guard, ctx := must(access.New(access.Config{Policy: shopPolicy(), Verify: verify})), rpc.WithToken(b.Context(), "secret clerk")
	b.ReportAllocs()
	for b.Loop() {
		must(guard.Admit(ctx, "orders/get", nil))
	}
}
