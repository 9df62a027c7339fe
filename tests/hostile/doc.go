// Package hostile attacks a cluster of real processes the way a hostile or careless client might.
// Each attack has its own test file.
//
// During an attack, a well-behaved neighbour reads and writes through the same members. The members
// withstand the attack if the neighbour is served, no member uses more memory or descriptors than
// the test allows, and the cluster is healthy afterwards.
//
// ".ci/run hostile" runs the tests, which take two minutes.
//
// Some tests also mention what the attack would cost without the protection.
package hostile
