package disk

import (
	"reflect"
	"runtime"
	"sync"
)

// This file copies Pebble's file system in memory while it is in use.
//
// In Pebble v2.1.7, the methods Link, Lock and ReuseForWrite of vfs.MemFS take a read lock twice.
// If CrashClone begins to wait for that lock in between, both wait forever
// (https://github.com/cockroachdb/pebble/pull/5993). So no other code may call CrashClone.

// CrashWith is like fs.CrashClone(cfg), but cannot deadlock. fs is a *vfs.MemFS, which this package may
// not import.
//
// It waits for a moment in which nothing changes the disk. Members leave such moments, but
// goroutines that do nothing except write may not.
func CrashWith[FS interface{ CrashClone(Cfg) FS }, Cfg any](fs FS, cfg Cfg) FS {
	mu, ok := memField(fs, "cloneMu").(*sync.RWMutex)
	if !ok { // an application has raised Pebble
		return fs.CrashClone(cfg)
	}
	twin := reflect.New(reflect.TypeOf(fs).Elem()).Interface().(FS) // has the same files, and a lock that nobody else uses
	for _, name := range [...]string{"root", "crashable", "windowsSemantics"} {
		from := memField(fs, name)
		if from == nil {
			return fs.CrashClone(cfg)
		}
		reflect.ValueOf(memField(twin, name)).Elem().Set(reflect.ValueOf(from).Elem())
	}
	for !mu.TryLock() { // unlike Lock, this does not hold up readers while it fails
		runtime.Gosched()
	}
	defer mu.Unlock()
	return twin.CrashClone(cfg)
}

// memField returns a pointer to a field of the struct that p points to, or nil if there is no such
// field.
func memField(p any, name string) any {
	f := reflect.ValueOf(p).Elem().FieldByName(name)
	if !f.IsValid() {
		return nil
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface()
}
