"""A load generator for gRPC, which calls a node, a gateway or etcd."""
