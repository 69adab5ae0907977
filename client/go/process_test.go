package pawl_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/resolver"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// The package must not use the program's codec at all.
type foreignCodec struct{}

func (foreignCodec) Name() string                { return "proto" }
func (foreignCodec) Marshal(any) ([]byte, error) { panic("the program's codec was used") }
func (foreignCodec) Unmarshal([]byte, any) error { panic("the program's codec was used") }

// gRPC's defaults may only be changed during initialization, so the test needs a child process.
func init() {
	if os.Getenv("CHANGE_GRPC_DEFAULTS") != "" {
		encoding.RegisterCodec(foreignCodec{})
		resolver.SetDefaultScheme("unregistered")
	}
}

func TestTheProgramMayChangeTheDefaultsOfGRPC(t *testing.T) {
	t.Parallel()
	// Importing this compressor makes every request offer it to the server.
	equal(t, encoding.GetCompressor(gzip.Name) != nil, true)
	tests := []string{"TestKeys", "TestWithLockReportsALoss", "TestASlowLoopMissesNoChangeAndDelaysNoView"}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=1m", "-test.run=^("+strings.Join(tests, "|")+")$")
	child.Env = append(os.Environ(), "CHANGE_GRPC_DEFAULTS=1")
	output, err := child.CombinedOutput()
	if err != nil || strings.Count(string(output), "\n--- PASS") != len(tests) {
		t.Fatalf("%v\n%s", err, output)
	}
}

// A program that has its own generated code for pawl.proto would panic at a name conflict.
func TestThePackageRegistersNoProtobufNames(t *testing.T) {
	t.Parallel()
	must(0, must(client.Lock(t.Context(), "registry")).Release(t.Context()))
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		equal(t, strings.Contains(string(file.Package()), "pawl"), false)
		return true
	})
}
