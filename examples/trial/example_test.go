package trial_test

import (
	"fmt"
	"net"

	"github.com/coterie-go/coterie/examples/trial"
)

func ExampleFreeAddress() {
	address, err := trial.FreeAddress()
	if err != nil {
		fmt.Println(err)
		return
	}
	host, _, err := net.SplitHostPort(address)
	fmt.Println(host, err)
	// Output: 127.0.0.1 <nil>
}
