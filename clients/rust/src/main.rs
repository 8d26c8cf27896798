//! Pay a bill once, however often this program is run: pay ADDRESS FROM TO AMOUNT ID
//!
//! The amount is in minor units, and both accounts must exist: pay 127.0.0.1:50051 dora emil 3000 invoice-1042
//! It prints "paid" (exit code 0), "refused" or "not paid" (1), or "perhaps paid" (6). After "perhaps paid", run the
//! same command again.
//!
//! It works with tonic 0.12. To build it, install protoc, copy the folder clients/rust, put proto/ into the copy, and
//! run `cargo build` there.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use bank::{bank_service_client::BankServiceClient, AccountId, ClientTxId, TransferRequest, TransferResponse, TransferStatus};
use tonic::{transport::Channel, Code, Request, Status};

mod bank {
    tonic::include_proto!("bank.v1");
}

const TIME_LIMIT: Duration = Duration::from_secs(20); // for all tries together
const TRY_LIMIT: Duration = Duration::from_secs(5);

/// Why there is no answer.
enum Failed {
    /// The money may have moved, in this run or an earlier one. Call `pay` again later with the same id.
    PerhapsPaid(Status),
    NotPaid(Status),
}

/// Send a transfer until it has an answer. The bill, and so its id, is the same in every try: money moves once.
/// Even if no try of this call has paid, an earlier run may have. So only an invalid bill and an id conflict mean "not paid".
async fn pay(bank: &mut BankServiceClient<Channel>, bill: &TransferRequest) -> Result<TransferResponse, Failed> {
    let end = Instant::now() + TIME_LIMIT;
    let mut delay = Duration::from_millis(100);
    loop {
        let mut request = Request::new(bill.clone());
        request.set_timeout(TRY_LIMIT.min(end - Instant::now()));
        let error = match bank.transfer(request).await {
            Ok(answer) => return Ok(answer.into_inner()),
            Err(error) => error,
        };
        let try_again = match error.code() {
            Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled | Code::Internal => true,
            // True whatever happened before.
            Code::InvalidArgument | Code::AlreadyExists => return Err(Failed::NotPaid(error)),
            _ => false,
        };
        let wait = delay.mul_f64(rand::random());
        if !try_again || Instant::now() + wait >= end {
            return Err(Failed::PerhapsPaid(error));
        }
        tokio::time::sleep(wait).await;
        delay = (delay * 2).min(Duration::from_secs(2));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, address, from, to, amount, id] = arguments.as_slice() else {
        eprintln!("usage: pay ADDRESS FROM TO AMOUNT ID");
        return ExitCode::from(2);
    };
    let (Ok(minor_units), Ok(gateway)) = (amount.parse(), Channel::from_shared(format!("http://{address}"))) else {
        eprintln!("{amount} is not a whole number, or {address} is not an address");
        return ExitCode::from(2);
    };
    let bill = TransferRequest {
        from: Some(AccountId { id: from.clone() }),
        to: Some(AccountId { id: to.clone() }),
        amount: minor_units, // 30.00 is 3000
        client_tx_id: Some(ClientTxId { id: id.clone() }),
        ..Default::default()
    };
    // Without pings, a call that has no deadline, such as WatchChanges, waits forever on a dead connection.
    let channel = gateway
        .connect_timeout(TRY_LIMIT)
        .http2_keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(10))
        .connect_lazy();
    let (exit_code, outcome) = match pay(&mut BankServiceClient::new(channel), &bill).await {
        Ok(answer) => match answer.status() {
            TransferStatus::CommittedOk => (0, "paid".to_string()),
            // Or one that this program does not know: it may have moved money.
            TransferStatus::Unknown => (6, format!("perhaps paid: send it again with the same id from a newer program: status {}", answer.status)),
            refusal => (1, format!("refused: {}", refusal.as_str_name())),
        },
        Err(Failed::PerhapsPaid(error)) => (6, format!("perhaps paid: run this again with the same id: {}", error.message())),
        Err(Failed::NotPaid(error)) if error.code() == Code::AlreadyExists => {
            (1, format!("not paid: the id belongs to another bill, which may be paid. Take no new id before you know: {}", error.message()))
        }
        Err(Failed::NotPaid(error)) => (1, format!("not paid: {}", error.message())),
    };
    println!("{outcome}");
    ExitCode::from(exit_code)
}
