// Package row defines the rows of the state: the layout of their keys, and the encoding of
// versions. It also reads rows from Pebble. It keeps no state, and knows neither the engine nor the
// index.
//
// docs/internals/format.md describes the rows byte by byte.
package row
