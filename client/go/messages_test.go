package pawl

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

func TestMessagesAreThoseOfPawlProto(t *testing.T) {
	proto, err := os.ReadFile("../../proto/pawl.proto")
	if err != nil {
		t.Fatal(err)
	}
	types := map[string]string{ // from Go to the wire type, the label and the type in pawl.proto
		"[]uint8":                      "bytes opt bytes",
		"string":                       "bytes opt string",
		"int64":                        "varint opt int64",
		"bool":                         "varint opt bool",
		"*etcdserverpb.ResponseHeader": "bytes opt etcdserverpb.ResponseHeader",
		"*mvccpb.KeyValue":             "bytes opt mvccpb.KeyValue",
		"[]*pawl.change":               "bytes rep repeated Change",
		"[]*pawl.lockReport":           "bytes rep repeated LockReport",
		"[]*pawl.lockKey":              "bytes rep repeated LockKey",
		"[]int64":                      "varint rep repeated int64",
	}
	for _, m := range []any{
		acquireRequest{}, acquireResponse{}, leaderRequest{}, leaderResponse{}, openResponse{}, changesRequest{}, change{}, changesResponse{},
		subscribeRequest{}, lockReport{}, subscribeResponse{},
		renewRequest{}, renewResponse{}, inspectRequest{}, lockKey{}, inspectResponse{},
	} {
		typ := reflect.TypeOf(m)
		definition := regexp.MustCompile(`(?is)\nmessage ` + typ.Name() + ` \{.*?\n\}`).Find(proto)
		for i := 1; i < typ.NumField(); i++ {
			field := typ.Field(i)
			tag := strings.Split(field.Tag.Get("protobuf"), ",")
			want := strings.SplitN(types[field.Type.String()], " ", 3)
			line := fmt.Sprintf("    %s %s = %s;", want[2], strings.TrimPrefix(tag[3], "name="), tag[1])
			if tag[0] != want[0] || tag[2] != want[1] || !strings.Contains(string(definition), line) {
				t.Errorf("%s.%s is not in pawl.proto as %q", typ.Name(), field.Name, line)
			}
		}
	}
}
