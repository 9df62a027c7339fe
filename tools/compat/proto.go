package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protoFacts adds the methods, messages, fields and enum values of all public .proto files in dir.
// It returns the methods of the generated client interfaces, as "import/path.KVClient.Get".
func protoFacts(dir string, f facts) (clientMethods map[string]bool, err error) {
	var names []string
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".proto" && !private.MatchString("/"+name) {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{dir}})}
	files, err := compiler.Compile(context.Background(), names...)
	if err != nil {
		return nil, err
	}
	clientMethods = map[string]bool{}
	for _, file := range files {
		options, _ := file.Options().(*descriptorpb.FileOptions)
		goPackage, _, _ := strings.Cut(options.GetGoPackage(), ";")
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				stream := map[bool]string{true: "stream "}
				f.add("proto rpc %s(%s%s) returns (%s%s)", m.FullName(), stream[m.IsStreamingClient()], m.Input().FullName(), stream[m.IsStreamingServer()], m.Output().FullName())
				clientMethods[fmt.Sprintf("%s.%sClient.%s", goPackage, service.Name(), m.Name())] = true
			}
		}
		typeFacts(file, f)
	}
	return clientMethods, nil
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

func typeFacts(s scope, f facts) {
	for i := range s.Enums().Len() {
		enum := s.Enums().Get(i)
		for j := range enum.Values().Len() {
			v := enum.Values().Get(j)
			f.add("proto value %s.%s = %d", enum.FullName(), v.Name(), v.Number())
		}
	}
	for i := range s.Messages().Len() {
		m := s.Messages().Get(i)
		f.add("proto message %s", m.FullName())
		for j := range m.Fields().Len() {
			field := m.Fields().Get(j)
			f.add("proto field %s = %d (%s, JSON %s)", field.FullName(), field.Number(), fieldType(field), field.JSONName())
		}
		typeFacts(m, f)
	}
}

func fieldType(field protoreflect.FieldDescriptor) string {
	out := field.Kind().String()
	if m := field.Message(); m != nil {
		out = string(m.FullName())
	} else if e := field.Enum(); e != nil {
		out = string(e.FullName())
	}
	if field.Cardinality() == protoreflect.Repeated {
		out = "repeated " + out
	}
	if oneof := field.ContainingOneof(); oneof != nil { // optional fields have one, too
		out += " in oneof " + string(oneof.Name())
	}
	return out
}
