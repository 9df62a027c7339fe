package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/pluginpb"
)

// peerDir contains the protocol between members.
const peerDir = "transport/peerpb"

// protocols is what the .proto files define in addition to their facts.
type protocols struct {
	clientMethods map[string]bool // of the generated client interfaces, such as "replkvv1.KVClient.Get"
	peer          peerProtocol
}

// protoFacts adds the definitions in the .proto files for users in dir.
func protoFacts(dir string, f facts) (protocols, error) {
	p := protocols{
		clientMethods: map[string]bool{},
		peer:          peerProtocol{},
	}
	files, err := compileProtos(dir)
	if err != nil {
		return p, err
	}
	for _, file := range files {
		switch {
		case !file.Generate: // it is only imported
		case path.Dir(file.Desc.Path()) == peerDir:
			p.peer.addFile(file.Desc)
		default:
			public := publicProto{
				facts:         f,
				clientMethods: p.clientMethods,
				goPackage:     string(file.GoPackageName),
			}
			public.addServices(file.Services)
			public.addTypes("", file.Enums, file.Messages)
		}
	}
	return p, nil
}

// compileProtos returns the files as the Go generator sees them, so that the Go names are exact.
func compileProtos(dir string) ([]*protogen.File, error) {
	request := &pluginpb.CodeGeneratorRequest{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".proto" && (promised(path.Dir(name)) || path.Dir(name) == peerDir) {
			request.FileToGenerate = append(request.FileToGenerate, name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{dir}})}
	files, err := compiler.Compile(context.Background(), request.FileToGenerate...)
	if err != nil {
		return nil, err
	}
	added := map[string]bool{}
	var add func(protoreflect.FileDescriptor)
	add = func(file protoreflect.FileDescriptor) {
		if added[file.Path()] {
			return
		}
		added[file.Path()] = true
		for i := range file.Imports().Len() { // the generator needs the imports first
			add(file.Imports().Get(i))
		}
		request.ProtoFile = append(request.ProtoFile, protodesc.ToFileDescriptorProto(file))
	}
	for _, file := range files {
		add(file)
	}
	plugin, err := protogen.Options{}.New(request)
	if err != nil {
		return nil, err
	}
	return plugin.Files, nil
}

// publicProto collects the facts of one file.
type publicProto struct {
	facts         facts
	clientMethods map[string]bool
	goPackage     string
}

func (p publicProto) subject(name, owner protoreflect.FullName, goNames ...string) subject {
	about := subject{
		name:   string(name),
		owners: []string{string(owner)},
	}
	for _, goName := range goNames {
		about.generated = append(about.generated, p.goPackage+"."+goName)
	}
	return about
}

func (p publicProto) addServices(services []*protogen.Service) {
	for _, service := range services {
		name := service.Desc.FullName()
		client := service.GoName + "Client"
		server := service.GoName + "Server"
		about := p.subject(name, "", client, "New"+client, server, "Register"+server, "Unimplemented"+server, "Unsafe"+server, service.GoName+"_ServiceDesc")
		p.facts.add(about, "proto service %s", name)
		for _, m := range service.Methods {
			method := "." + m.GoName
			prefix := service.GoName + "_" + m.GoName
			about := p.subject(m.Desc.FullName(), name, client+method, server+method, "Unimplemented"+server+method, prefix+"_FullMethodName", prefix+"Client", prefix+"Server")
			p.facts.add(about, "proto rpc %s", signature(m.Desc))
			p.clientMethods[p.goPackage+"."+client+method] = true
		}
	}
}

func (p publicProto) addTypes(owner protoreflect.FullName, enums []*protogen.Enum, messages []*protogen.Message) {
	for _, enum := range enums {
		name := enum.Desc.FullName()
		goName := enum.GoIdent.GoName
		p.facts.add(p.subject(name, owner, goName, goName+"_name", goName+"_value"), "proto enum %s", name)
		for _, v := range enum.Values {
			about := p.subject(protoreflect.FullName(valueName(v.Desc)), name, v.GoIdent.GoName)
			p.facts.add(about, "proto value %s = %d", about.name, v.Desc.Number())
		}
	}
	for _, m := range messages {
		name := m.Desc.FullName()
		p.facts.add(p.subject(name, owner, m.GoIdent.GoName), "proto message %s", name)
		for _, field := range m.Fields {
			d := field.Desc
			p.facts.add(p.subject(d.FullName(), name, goNamesOf(field)...), "proto field %s = %d (%s, JSON %s)", d.FullName(), d.Number(), fieldType(d), d.JSONName())
		}
		p.addTypes(name, m.Enums, m.Messages)
	}
}

// goNamesOf returns the names that are generated for a field. Those of a oneof go with its last
// field.
func goNamesOf(field *protogen.Field) []string {
	message := field.Parent.GoIdent.GoName
	names := []string{message + "." + field.GoName, message + ".Get" + field.GoName}
	if oneof := field.Oneof; oneof != nil && !oneof.Desc.IsSynthetic() {
		names = append(names, field.GoIdent.GoName, message+"."+oneof.GoName, message+".Get"+oneof.GoName)
	}
	return names
}

// valueName includes the name of the enum, which protobuf leaves out of a value's full name.
func valueName(v protoreflect.EnumValueDescriptor) string {
	return string(v.Parent().FullName().Append(v.Name()))
}

func signature(m protoreflect.MethodDescriptor) string {
	stream := map[bool]string{true: "stream "}
	return fmt.Sprintf("%s(%s%s) returns (%s%s)", m.FullName(), stream[m.IsStreamingClient()], m.Input().FullName(), stream[m.IsStreamingServer()], m.Output().FullName())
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
