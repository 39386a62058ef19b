package signed

import "slices"

// Dissent finds the replicas whose snapshot differs from a snapshot that f+1 replicas attest. One of those is correct, so no
// faulty replica can bring a report about a correct one. The zero value is ready.
type Dissent struct {
	reported map[int]uint64 // by replica: the newest position at which it was found
}

// Find returns the dissenting replicas at a position of the log, each once. The digests are those that the replicas attest
// there, by replica. A replica without an attestation has the zero digest.
func (d *Dissent) Find(faulty int, position uint64, digests [][32]byte) (replicas []int) {
	var none [32]byte
	counts := map[[32]byte]int{}
	for _, digest := range digests {
		counts[digest]++
	}
	right := slices.IndexFunc(digests, func(digest [32]byte) bool { return digest != none && counts[digest] > faulty })
	for i, digest := range digests {
		if right >= 0 && digest != none && digest != digests[right] && d.reported[i] < position {
			if d.reported == nil {
				d.reported = map[int]uint64{}
			}
			d.reported[i], replicas = position, append(replicas, i)
		}
	}
	return replicas
}

// DissentReport is the line of the log for such a replica.
const DissentReport = "the state of a replica differs from the attested state; give it the build of the others, and an empty directory"

// ForkReport is the line of the log for a certificate that contradicts the executed history.
const ForkReport = "a quorum has signed another history than this replica has executed: more than f replicas are faulty, " +
	"or have lost their disks. Acknowledged writes may be lost; stop the group, and keep a copy of each directory"
