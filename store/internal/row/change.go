package row

// Change is a change to a key, either in the open batch or being published.
type Change struct {
	Key string
	Version
	Value []byte
	Held  uint64 // lease that the key was attached to before the change
	TTL   uint64 // if not 0, the key's own lease is created or renewed with this TTL
	Older int    // 1 + position of the previous change to the same key; 0 if there is none
}

// KeyVersion is a key with one of its versions.
type KeyVersion struct {
	Key []byte
	Version
}
