package main

import (
	"flag"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	// The packages that an application is most likely to import beside replkv itself.
	_ "github.com/replkv/replkv/client"
	_ "github.com/replkv/replkv/concurrency"
	_ "github.com/replkv/replkv/encrypt"
	_ "github.com/replkv/replkv/queue"
	_ "github.com/replkv/replkv/statuspage"
	_ "github.com/replkv/replkv/tlsfiles"
)

// documentedRoutes are the routes that docs/install.md says an import adds to http.DefaultServeMux.
var documentedRoutes = []string{"/debug/events", "/debug/requests", "GET /debug/vars"}

// checkGlobals returns an error if the program has a flag, or other routes than the documented
// ones. It defines none itself.
func checkGlobals() error {
	var flags []string
	flag.VisitAll(func(f *flag.Flag) { flags = append(flags, f.Name) })
	if len(flags) > 0 {
		return fmt.Errorf("an import has added the flags %s", strings.Join(flags, ", "))
	}
	if got := routes(reflect.ValueOf(http.DefaultServeMux).Elem().FieldByName("tree")); !slices.Equal(got, documentedRoutes) {
		return fmt.Errorf("the default mux has the routes %q, but docs/install.md lists %q", got, documentedRoutes)
	}
	return nil
}

// routes returns the sorted patterns in a mux's tree. It needs reflection, because a ServeMux
// cannot list its routes.
func routes(v reflect.Value) (patterns []string) {
	switch v.Kind() {
	case reflect.Pointer:
		return routes(v.Elem())
	case reflect.Struct:
		if v.Type().Name() == "pattern" {
			return []string{v.FieldByName("str").String()}
		}
		for _, field := range v.Fields() {
			patterns = append(patterns, routes(field)...)
		}
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			patterns = append(patterns, routes(element)...)
		}
	}
	slices.Sort(patterns)
	return patterns
}
