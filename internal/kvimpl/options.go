package kvimpl

import "github.com/replkv/replkv/kv"

// ScanWith is an option that replaces all earlier options of a Scan. It passes options on whole,
// so that a new one cannot be forgotten.
type ScanWith kv.ScanOptions

// ApplyScan implements kv.ScanOption.
func (s ScanWith) ApplyScan(o *kv.ScanOptions) { *o = kv.ScanOptions(s) }
