package command

// hashLeases takes the place of a member's ID in an Epoch. No ID contains a space.
const hashLeases = "hash leases"

// HashLeases returns a batch that asks every member to hash its leases after the batch's entry. It
// is an Epoch, so it has no effect on the state, in any format.
func HashLeases() []byte { return Alone(&Op{Kind: Epoch, Member: []byte(hashLeases)}) }

// HashesLeases reports whether op is the operation of HashLeases.
func (op *Op) HashesLeases() bool { return op.Kind == Epoch && string(op.Member) == hashLeases }
