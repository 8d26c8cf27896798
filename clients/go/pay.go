// Pay a bill once, however often this program is run: pay ADDRESS FROM TO AMOUNT ID
//
// The amount is in minor units, and both accounts must exist: pay 127.0.0.1:50051 dora emil 3000 invoice-1042
// It prints "paid" (exit code 0), "refused" or "not paid" (1), or "perhaps paid" (6). After "perhaps paid", run the
// same command again.
//
// To build it, install protoc, protoc-gen-go and protoc-gen-go-grpc. Copy proto/ and this file into a folder, and run:
//
//	go mod init pay
//	protoc -I proto --go_out=. --go-grpc_out=. bank.proto
//	go mod tidy
//	go build
//
// It uses grpc.Dial and WithInsecure, which work with old versions of the library, too. New versions prefer
// grpc.NewClient and insecure.NewCredentials.
//
// If you also need LedgerService, the generated packages import each other as bankcluster/... So make them a module of
// their own, and import bankcluster/bankv1 in place of pay/bankcluster/bankv1:
//
//	protoc -I proto --go_out=. --go-grpc_out=. bank.proto ledger.proto bankd/pb/bank.proto
//	(cd bankcluster && go mod init bankcluster && go mod tidy)
//	go work init . ./bankcluster
package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	bank "pay/bankcluster/bankv1"
)

const (
	timeLimit = 20 * time.Second // for all tries together
	tryLimit  = 5 * time.Second
)

// pay sends a transfer until it has an answer. The request, and so its id, is the same in every try: money moves once.
// If it returns perhapsPaid, call it again later with the same id. Even if no try of this call has paid, an earlier run
// may have. So only an invalid bill and an id conflict mean "not paid".
func pay(ctx context.Context, client bank.BankServiceClient, bill *bank.TransferRequest) (answer *bank.TransferResponse, perhapsPaid bool, err error) {
	for delay := 100 * time.Millisecond; ; delay *= 2 {
		try, cancel := context.WithTimeout(ctx, tryLimit)
		answer, err = client.Transfer(try, bill)
		cancel()
		if err == nil {
			return answer, false, nil
		}
		switch status.Code(err) {
		case codes.Unavailable, codes.ResourceExhausted, codes.DeadlineExceeded, codes.Unknown, codes.Canceled, codes.Internal:
			// Try again after the delay.
		case codes.InvalidArgument, codes.AlreadyExists: // true whatever happened before
			return nil, false, err
		default:
			return nil, true, err
		}
		if delay > 2*time.Second {
			delay = 2 * time.Second
		}
		select {
		case <-time.After(time.Duration(rand.Int63n(int64(delay)))):
		case <-ctx.Done():
			return nil, true, err
		}
	}
}

func main() {
	if len(os.Args) != 6 {
		fmt.Fprintln(os.Stderr, "usage: pay ADDRESS FROM TO AMOUNT ID")
		os.Exit(2)
	}
	amount, err := strconv.ParseInt(os.Args[4], 10, 64) // minor units: 30.00 is 3000
	if err != nil {
		fmt.Fprintln(os.Stderr, "the amount is not a whole number:", err)
		os.Exit(2)
	}
	// Without pings, a call that has no deadline, such as WatchChanges, waits forever on a dead connection.
	pings := keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}
	connection, err := grpc.Dial(os.Args[1], grpc.WithInsecure(), grpc.WithKeepaliveParams(pings))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeLimit)
	defer cancel()

	answer, perhapsPaid, err := pay(ctx, bank.NewBankServiceClient(connection), &bank.TransferRequest{
		From:       &bank.AccountId{Id: os.Args[2]},
		To:         &bank.AccountId{Id: os.Args[3]},
		Amount:     amount,
		ClientTxId: &bank.ClientTxId{Id: os.Args[5]},
	})
	switch {
	case perhapsPaid:
		fmt.Println("perhaps paid: run this again with the same id:", err)
		os.Exit(6)
	case status.Code(err) == codes.AlreadyExists:
		fmt.Println("not paid: the id belongs to another bill, which may be paid. Take no new id before you know:", err)
		os.Exit(1)
	case err != nil:
		fmt.Println("not paid:", err)
		os.Exit(1)
	case answer.Status == bank.TransferStatus_COMMITTED_OK:
		fmt.Println("paid")
	case answer.Status == bank.TransferStatus_UNKNOWN || bank.TransferStatus_name[int32(answer.Status)] == "":
		// A status that this program does not know may have moved money.
		fmt.Println("perhaps paid: send it again with the same id from a newer program: status", int32(answer.Status))
		os.Exit(6)
	default:
		fmt.Println("refused:", answer.Status)
		os.Exit(1)
	}
}
