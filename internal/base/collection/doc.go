// Package collection limits the memory that large collections take. It sorts rows on disk, and
// shrinks maps and slices.
package collection
