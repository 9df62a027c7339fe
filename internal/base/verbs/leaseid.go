package verbs

// GrantedBit is set in each lease ID that a client draws at random. It is clear in the ID of a key with a TTL, which is its
// revision times 2^20 plus its position in the transaction.
const GrantedBit = 1 << 19
