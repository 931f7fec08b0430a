//! Turns each order `PAYER PAYEE CENTS` into a debit and a credit, exactly once. `docs/guides/exactly-once.md` quotes this program.
//!
//! ```text
//! cargo run -p tidemill-client --example transfer -- 127.0.0.1:7450 [TRANSACTIONAL_ID]
//! ```

#![expect(clippy::print_stdout, reason = "the example prints its progress")]

use std::{env, error::Error, time::Duration};

use tidemill_client::{
    Client, ClientConfig, Event, GroupConsumerConfig, PipelineEvent, SendRecord, TransactionConfig,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7450".to_owned());
    let id = env::args().nth(2).unwrap_or_else(|| "transfer-0".to_owned());
    let client = Client::connect(ClientConfig::new([server])).await?;
    transfer(&client, &id).await
}

async fn transfer(client: &Client, id: &str) -> Result<(), Box<dyn Error>> {
    let group = GroupConsumerConfig::new("transfers", ["bank-orders"]);
    let mut pipeline = client.pipeline(group, TransactionConfig::new(id)).await?;
    let (debits, credits) = (pipeline.topic("debits").await?, pipeline.topic("credits").await?);
    loop {
        // `poll` commits the output and the offsets of everything that earlier polls returned.
        for event in pipeline.poll(Duration::from_secs(1)).await? {
            let PipelineEvent::Read(Event::Batch(batch)) = event else {
                println!("{event:?}");
                continue;
            };
            for order in batch.records.iter() {
                let fields: Vec<_> = order.value.unwrap_or_default().split(|b| *b == b' ').collect();
                let [payer, payee, cents] = fields[..] else { return Err("invalid order".into()) };
                pipeline.send(&debits, SendRecord::new(Some(payer), Some(cents))).await?;
                pipeline.send(&credits, SendRecord::new(Some(payee), Some(cents))).await?;
            }
        }
    }
}
