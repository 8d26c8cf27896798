// Pay a bill once, however often this program is run: Pay ADDRESS FROM TO AMOUNT ID
//
// The amount is in minor units, and both accounts must exist: Pay 127.0.0.1:50051 dora emil 3000 invoice-1042
// It prints "paid" (exit code 0), "refused" or "not paid" (1), or "perhaps paid" (6). After "perhaps paid", run the
// same command again.
//
// It needs grpc-netty-shaded, grpc-protobuf and grpc-stub from io.grpc. Add javax.annotation-api if the compiler cannot
// find javax.annotation.Generated. The protobuf plugins of Gradle and Maven generate the stubs. Without a build tool:
//
//   protoc -I proto --java_out=. --grpc-java_out=. --plugin=protoc-gen-grpc-java=/usr/bin/grpc_java_plugin bank.proto

import bank.v1.Bank.AccountId;
import bank.v1.Bank.ClientTxId;
import bank.v1.Bank.TransferRequest;
import bank.v1.Bank.TransferResponse;
import bank.v1.BankServiceGrpc;
import bank.v1.BankServiceGrpc.BankServiceBlockingStub;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

public final class Pay {
    private static final long TIME_LIMIT_MS = 20_000; // for all tries together
    private static final long TRY_LIMIT_MS = 5_000;

    /** The money may have moved, in this run or an earlier one. Call `pay` again later with the same id. */
    static final class PerhapsPaid extends Exception {
        PerhapsPaid(Throwable cause) {
            super(cause);
        }
    }

    /**
     * Send a transfer until it has an answer. The request, and so its id, is the same in every try: money moves once.
     * Even if no try of this call has paid, an earlier run may have. So only an invalid bill and an id conflict mean "not paid".
     */
    static TransferResponse pay(BankServiceBlockingStub bank, TransferRequest bill) throws PerhapsPaid {
        long end = System.nanoTime() + Duration.ofMillis(TIME_LIMIT_MS).toNanos();
        for (long delayMs = 100; ; delayMs = Math.min(2 * delayMs, 2_000)) {
            long leftMs = Duration.ofNanos(end - System.nanoTime()).toMillis();
            StatusRuntimeException error;
            try {
                return bank.withDeadlineAfter(Math.min(leftMs, TRY_LIMIT_MS), TimeUnit.MILLISECONDS).transfer(bill);
            } catch (StatusRuntimeException caught) {
                error = caught;
            }
            boolean tryAgain = true;
            switch (error.getStatus().getCode()) {
                case UNAVAILABLE:
                case RESOURCE_EXHAUSTED:
                case DEADLINE_EXCEEDED:
                case UNKNOWN:
                case CANCELLED:
                case INTERNAL:
                    break;
                case INVALID_ARGUMENT:
                case ALREADY_EXISTS: // true whatever happened before
                    throw error;
                default:
                    tryAgain = false;
            }
            long waitMs = ThreadLocalRandom.current().nextLong(delayMs);
            tryAgain &= System.nanoTime() + Duration.ofMillis(waitMs).toNanos() < end;
            try {
                if (tryAgain) Thread.sleep(waitMs);
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt(); // for the caller, who also has to know about the money
                tryAgain = false;
            }
            if (!tryAgain) throw new PerhapsPaid(error);
        }
    }

    public static void main(String[] arguments) {
        if (arguments.length != 5 || !arguments[3].matches("-?\\d{1,18}")) {
            System.err.println("usage: Pay ADDRESS FROM TO AMOUNT ID. The amount is a whole number");
            System.exit(2);
        }
        // Java puts U+FFFD in place of bytes that the locale cannot decode. A run with another locale would send another id, and pay again.
        if (String.join("", arguments).indexOf('\uFFFD') >= 0) {
            System.err.println("usage: this locale cannot decode an argument. Set LC_ALL=C.UTF-8");
            System.exit(2);
        }
        TransferRequest bill = TransferRequest.newBuilder()
                .setFrom(AccountId.newBuilder().setId(arguments[1]))
                .setTo(AccountId.newBuilder().setId(arguments[2]))
                .setAmount(Long.parseLong(arguments[3])) // minor units: 30.00 is 3000
                .setClientTxId(ClientTxId.newBuilder().setId(arguments[4]))
                .build();
        // Without pings, a call that has no deadline, such as WatchChanges, waits forever on a dead connection.
        ManagedChannel channel = ManagedChannelBuilder.forTarget(arguments[0])
                .usePlaintext()
                .keepAliveTime(20, TimeUnit.SECONDS)
                .keepAliveTimeout(10, TimeUnit.SECONDS)
                .build();
        int exitCode = 1;
        try {
            TransferResponse answer = pay(BankServiceGrpc.newBlockingStub(channel), bill);
            switch (answer.getStatus()) {
                case COMMITTED_OK:
                    System.out.println("paid");
                    exitCode = 0;
                    break;
                case UNKNOWN:
                case UNRECOGNIZED: // a status that this program does not know may have moved money
                    System.out.println("perhaps paid: send it again with the same id from a newer program: status " + answer.getStatusValue());
                    exitCode = 6;
                    break;
                default:
                    System.out.println("refused: " + answer.getStatus());
            }
        } catch (PerhapsPaid error) {
            System.out.println("perhaps paid: run this again with the same id: " + error.getCause().getMessage());
            exitCode = 6;
        } catch (StatusRuntimeException error) {
            boolean conflict = error.getStatus().getCode() == Status.Code.ALREADY_EXISTS;
            String why = conflict ? "the id belongs to another bill, which may be paid. Take no new id before you know: " : "";
            System.out.println("not paid: " + why + error.getMessage());
        } finally {
            channel.shutdown();
        }
        System.exit(exitCode);
    }
}
