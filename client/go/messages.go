package pawl

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// This file defines the messages from pawl.proto that the package uses. The protobuf library
// encodes them by their struct tags, and a test compares the tags with pawl.proto. Generated
// code is avoided because it would register pawl.proto's names process-wide, and a program that
// had its own generated code for that file would panic.

// message has the methods by which the protobuf library recognizes a message.
type message struct{}

func (message) Reset()         {}
func (message) String() string { return "pawl.v1 message" }
func (message) ProtoMessage()  {}

// ownCodec is an option of every call, because the program may have replaced gRPC's default codec
// with one that rejects these messages.
var ownCodec = grpc.ForceCodecV2(codec{})

type codec struct{}

// Name is empty, so that the content type stays application/grpc, without a subtype.
func (codec) Name() string { return "" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := proto.Marshal(protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
	return mem.BufferSlice{mem.SliceBuffer(data)}, err
}

// Unmarshal uses a buffer from gRPC's pool. The message has its own copy of all bytes.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	return proto.Unmarshal(buffer.ReadOnlyData(), protoadapt.MessageV2Of(v.(protoadapt.MessageV1)))
}

type acquireRequest struct {
	message
	Name      []byte `protobuf:"bytes,1,opt,name=name,proto3"`
	Lease     int64  `protobuf:"varint,2,opt,name=lease,proto3"`
	TryOnly   bool   `protobuf:"varint,5,opt,name=try_only,proto3"`
	Campaign  bool   `protobuf:"varint,6,opt,name=campaign,proto3"`
	Value     []byte `protobuf:"bytes,7,opt,name=value,proto3"`
	Shared    bool   `protobuf:"varint,8,opt,name=shared,proto3"`
	Permits   int64  `protobuf:"varint,9,opt,name=permits,proto3"`
	QueueOnly bool   `protobuf:"varint,11,opt,name=queue_only,proto3"`
}

type acquireResponse struct {
	message
	Header      *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Acquired    bool               `protobuf:"varint,2,opt,name=acquired,proto3"`
	Key         []byte             `protobuf:"bytes,3,opt,name=key,proto3"`
	Token       int64              `protobuf:"varint,4,opt,name=token,proto3"`
	HolderToken int64              `protobuf:"varint,8,opt,name=holder_token,proto3"`
}

type subscribeRequest struct {
	message
	Block int64 `protobuf:"varint,1,opt,name=block,proto3"`
}

type lockReport struct {
	message
	Lease       int64  `protobuf:"varint,1,opt,name=lease,proto3"`
	Token       int64  `protobuf:"varint,2,opt,name=token,proto3"`
	Holds       bool   `protobuf:"varint,3,opt,name=holds,proto3"`
	Ended       bool   `protobuf:"varint,4,opt,name=ended,proto3"`
	HolderToken int64  `protobuf:"varint,5,opt,name=holder_token,proto3"`
	Reason      []byte `protobuf:"bytes,6,opt,name=reason,proto3"`
}

type subscribeResponse struct {
	message
	Header         *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Reports        []*lockReport      `protobuf:"bytes,2,rep,name=reports,proto3"`
	ListedRevision int64              `protobuf:"varint,3,opt,name=listed_revision,proto3"`
}

type renewRequest struct {
	message
	Leases []int64 `protobuf:"varint,1,rep,name=leases,packed,proto3"`
}

type renewResponse struct {
	message
	Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	TTLs   []int64            `protobuf:"varint,2,rep,name=ttls,packed,proto3"`
}

type inspectRequest struct {
	message
	Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
	Limit int64  `protobuf:"varint,2,opt,name=limit,proto3"`
}

type lockKey struct {
	message
	Token int64  `protobuf:"varint,2,opt,name=token,proto3"`
	Holds bool   `protobuf:"varint,4,opt,name=holds,proto3"`
	Owner []byte `protobuf:"bytes,8,opt,name=owner,proto3"`
}

type inspectResponse struct {
	message
	Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Keys   []*lockKey         `protobuf:"bytes,2,rep,name=keys,proto3"`
}

type leaderRequest struct {
	message
	Name []byte `protobuf:"bytes,1,opt,name=name,proto3"`
}

type leaderResponse struct {
	message
	Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Kv     *mvccpb.KeyValue   `protobuf:"bytes,2,opt,name=kv,proto3"`
}

type openResponse struct {
	message
	Header  *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Lease   int64              `protobuf:"varint,2,opt,name=lease,proto3"`
	TTL     int64              `protobuf:"varint,3,opt,name=ttl,proto3"`
	Session string             `protobuf:"bytes,4,opt,name=session,proto3"`
}

type changesRequest struct {
	message
	Key    []byte `protobuf:"bytes,1,opt,name=key,proto3"`
	Before int64  `protobuf:"varint,2,opt,name=before,proto3"`
}

type change struct {
	message
	Revision int64            `protobuf:"varint,1,opt,name=revision,proto3"`
	Kv       *mvccpb.KeyValue `protobuf:"bytes,2,opt,name=kv,proto3"`
	Deleted  bool             `protobuf:"varint,3,opt,name=deleted,proto3"`
	Time     int64            `protobuf:"varint,4,opt,name=time,proto3"`
	User     string           `protobuf:"bytes,5,opt,name=user,proto3"`
}

type changesResponse struct {
	message
	Header  *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
	Changes []*change          `protobuf:"bytes,2,rep,name=changes,proto3"`
	More    bool               `protobuf:"varint,3,opt,name=more,proto3"`
}

func (r *acquireResponse) GetHeader() *pb.ResponseHeader   { return r.Header }
func (r *leaderResponse) GetHeader() *pb.ResponseHeader    { return r.Header }
func (r *openResponse) GetHeader() *pb.ResponseHeader      { return r.Header }
func (r *changesResponse) GetHeader() *pb.ResponseHeader   { return r.Header }
func (r *subscribeResponse) GetHeader() *pb.ResponseHeader { return r.Header }
func (r *renewResponse) GetHeader() *pb.ResponseHeader     { return r.Header }
func (r *inspectResponse) GetHeader() *pb.ResponseHeader   { return r.Header }
