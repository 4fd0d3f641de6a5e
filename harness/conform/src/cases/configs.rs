//! The settings of topics.

use kafka_protocol::messages::ApiKey;

use super::prelude::*;

/// The resource type of a topic.
const TOPIC: i8 = 2;
const RETENTION: &str = "retention.ms";
const DAY: &str = "86400000";

async fn alter(client: &Client, api: ApiKey, topic: &Topic, configs: Json) -> Outcome<Response> {
    let resource = json!({"resource_type": TOPIC, "resource_name": topic.name, "configs": configs});
    client
        .send(To::Controller, api, json!({"resources": [resource]}))
        .await
}

/// Notes a difference unless the topic comes to report this value.
async fn compare_setting(client: &Client, topic: &Topic, name: &str, value: &str) -> Outcome {
    let resource =
        json!({"resource_type": TOPIC, "resource_name": topic.name, "configuration_keys": null});
    let describe = async || {
        client
            .send(To::Any, DescribeConfigs, json!({"resources": [resource]}))
            .await?
            .supported()?
            .at("results/0")
    };
    let first = describe().await?;
    first.tolerate(
        eventually(client, async || {
            let response = describe().await?;
            let got = response
                .find("configs", "name", name)
                .map(|it| it.text("value").to_owned());
            response.equal(&format!("{name} is"), got.unwrap_or_default(), value)
        })
        .await,
    );
    Ok(())
}

cases!(
    /// A topic reports the setting that it was created with.
    #[case("KIP-133", each = DescribeConfigs)]
    async fn describe(client: &Client) -> Outcome {
        let topic = client.topic_with(1, &[(RETENTION, DAY)]).await?;
        compare_setting(client, &topic, RETENTION, DAY).await
    }

    /// AlterConfigs changes a setting, and the topic keeps its records.
    #[case("KIP-133", each = AlterConfigs)]
    async fn replace(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["a"]).await?;
        let configs = json!([{"name": RETENTION, "value": DAY}]);
        alter(client, AlterConfigs, &topic, configs)
            .await?
            .supported()?;
        client.expect_values(&topic, &["a"]).await?;
        compare_setting(client, &topic, RETENTION, DAY).await
    }

    /// IncrementalAlterConfigs changes one setting, and leaves the others.
    #[case("KIP-339", each = IncrementalAlterConfigs)]
    async fn change(client: &Client) -> Outcome {
        let topic = client.topic_with(1, &[(RETENTION, DAY)]).await?;
        let configs = json!([{"name": "retention.bytes", "value": "2000000000"}]);
        alter(client, IncrementalAlterConfigs, &topic, configs)
            .await?
            .supported()?;
        compare_setting(client, &topic, "retention.bytes", "2000000000").await?;
        compare_setting(client, &topic, RETENTION, DAY).await
    }

    /// A topic whose retention is not a number is refused.
    #[case("KIP-133")]
    async fn invalid_value(client: &Client) -> Outcome {
        client
            .create(
                &client.topic_name()?,
                json!({"configs": [{"name": RETENTION, "value": "long"}]}),
            )
            .await?
            .compare_error("INVALID_CONFIG");
        Ok(())
    }

    /// A batch above max.message.bytes is refused, and not stored.
    #[case("Protocol guide: Error Codes")]
    async fn max_message_bytes(client: &Client) -> Outcome {
        let topic = client
            .topic_with(1, &[("max.message.bytes", "1024")])
            .await?;
        let large = "x".repeat(2000);
        super::produce::refuses_or_stores(client, &topic, batch(&[&large]), "MESSAGE_TOO_LARGE")
            .await
    }

    /// A compacted topic refuses a record without a key.
    #[case("KIP-467")]
    async fn compacted_needs_keys(client: &Client) -> Outcome {
        let topic = client
            .topic_with(1, &[("cleanup.policy", "compact")])
            .await?;
        client
            .produce(&topic, batch(&["a"]))
            .await?
            .compare_error("INVALID_RECORD");
        Ok(())
    }

    /// Under LogAppendTime, a record gets the broker's time, which its acknowledgement reports.
    #[case("KIP-32")]
    async fn log_append_time(client: &Client) -> Outcome {
        let topic = client
            .topic_with(1, &[("message.timestamp.type", "LogAppendTime")])
            .await?;
        let old = batch_of(&[record_at("a", now() - 60_000)], Codec::None);
        let response = client.append(&topic, old).await?;
        response.compare(json!({"log_append_time_ms": client.expect_values(&topic, &["a"]).await?.records[0].timestamp}));
        Ok(())
    }
);
