//! Version negotiation, request headers, and the order of responses.

use std::time::Duration;

use harness_kafka::kafka::VersionLimits;

use super::prelude::*;

fn no_topics() -> Json {
    json!({"topics": []})
}

cases!(
    /// ApiVersions lists the same APIs in each of its versions.
    #[case("KIP-35", each = ApiVersions)]
    async fn api_versions(client: &Client) -> Outcome {
        let response = client.api_versions().await?;
        let metadata = response
            .each("api_keys")
            .into_iter()
            .find(|it| it.number("api_key") == Metadata as i64);
        let limit = VersionLimits::in_force(Metadata as i16).unwrap_or(i16::MAX);
        response.equal(
            "the newest version of Metadata is",
            metadata.map(|entry| limit.min(entry.number("max_version") as i16)),
            client.newest_advertised(Metadata),
        )
    }

    /// ApiVersions in a version that the broker does not know gets UNSUPPORTED_VERSION in version
    /// 0, so that the client can try an older one.
    #[case("KIP-511")]
    async fn newer_api_versions(client: &Client) -> Outcome {
        if VersionLimits::in_force(ApiVersions as i16).is_some() {
            let why = "--max-versions limits ApiVersions";
            return Err(Problem::new(Status::Skipped, why));
        }
        let version = client
            .newest_advertised(ApiVersions)
            .unwrap_or(0)
            .saturating_add(1);
        let body = json!({"client_software_name": "harness", "client_software_version": "1"});
        match client.send_in_version(ApiVersions, version, &body).await {
            Ok(response) => response.compare_error("UNSUPPORTED_VERSION"),
            // No client sends such a version yet.
            Err(problem) if version > definition(ApiVersions)[0].last_version => {
                return Err(problem.merely(Status::Differs));
            }
            Err(problem) => return Err(problem),
        }
        Ok(())
    }

    /// A response has the correlation id of its request, also 0 and the highest one.
    #[case("Protocol guide: Headers")]
    async fn correlation_ids(client: &Client) -> Outcome {
        let mut connection = client.connect(&To::Any).await?;
        for id in [0, i32::MAX, 1] {
            connection.correlation_id = id;
            connection
                .exchange(Metadata, client.version(Metadata)?, &no_topics())
                .await?;
        }
        Ok(())
    }

    /// The client id may be null or empty.
    #[case("Protocol guide: Headers")]
    async fn no_client_id(client: &Client) -> Outcome {
        let mut connection = client.connect(&To::Any).await?;
        for id in [None, Some("")] {
            connection.client_id = id;
            connection
                .exchange(Metadata, client.version(Metadata)?, &no_topics())
                .await?;
        }
        Ok(())
    }

    /// A request may arrive in several TCP segments.
    #[case("Protocol guide: Network")]
    async fn request_in_pieces(client: &Client) -> Outcome {
        let mut connection = client.connect(&To::Any).await?;
        let request = connection.prepare(Metadata, client.version(Metadata)?, &no_topics());
        for piece in request.frame.chunks(3) {
            connection.write(&request, piece).await?;
            // Otherwise the broker may get all pieces in one read.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        connection.receive(request).await?;
        Ok(())
    }

    /// Twenty requests that arrive together get their responses in order.
    #[case("Protocol guide: Network")]
    async fn requests_in_one_segment(client: &Client) -> Outcome {
        let (mut connection, version) =
            (client.connect(&To::Any).await?, client.version(Metadata)?);
        let requests =
            Vec::from_iter((0..20).map(|_| connection.prepare(Metadata, version, &no_topics())));
        let frames = Vec::from_iter(requests.iter().flat_map(|it| it.frame.clone()));
        connection.write(&requests[0], &frames).await?;
        for request in requests {
            connection.receive(request).await?;
        }
        Ok(())
    }

    /// A response does not overtake that to an earlier Fetch, which is still waiting.
    #[case("Protocol guide: Network")]
    async fn behind_a_waiting_fetch(client: &Client) -> Outcome {
        let topic = client.empty_topic().await?;
        let mut connection = client.connect(&topic.leader()).await?;
        let body = fetch_request(&[&topic], 0, json!({}));
        let first = connection
            .send(Fetch, client.version(Fetch)?, &body)
            .await?;
        let second = connection
            .send(Metadata, client.version(Metadata)?, &no_topics())
            .await?;
        connection.receive(first).await?;
        connection.receive(second).await?;
        Ok(())
    }

    /// Produce requests that are in flight on one connection are stored in their order.
    #[case("Protocol guide: Network")]
    async fn pipelined_writes(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let (mut connection, mut requests) = (client.connect(&topic.leader()).await?, Vec::new());
        for value in SAMPLE {
            let body = produce_request(&[(&topic, batch(&[value]))]);
            let version = client.version(Produce)?;
            requests.push(connection.send(Produce, version, &body).await?);
        }
        for request in requests {
            connection.receive(request).await?.succeeded()?;
        }
        client.expect_values(&topic, &SAMPLE).await?;
        Ok(())
    }

    /// Produce with acks=0 is stored and gets no response, and the next request gets its own.
    #[case("Protocol guide: Produce")]
    async fn acks_0(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let mut connection = client.connect(&topic.leader()).await?;
        let request = produce_request(&[(&topic, batch(&["a"]))]);
        let body = with(request, json!({"acks": 0}));
        connection
            .send(Produce, client.version(Produce)?, &body)
            .await?;
        connection
            .exchange(Metadata, client.version(Metadata)?, &no_topics())
            .await?;
        client.expect_values(&topic, &["a"]).await?;
        Ok(())
    }

    /// Tagged fields that the broker does not know are skipped, at every depth.
    #[case("KIP-482")]
    async fn unknown_tagged_fields(client: &Client) -> Outcome {
        client.limit(Produce, 9..);
        let (version, [first, second]) = (client.version(Produce)?, client.neighbours().await?);
        let mut connection = client.connect(&first.leader()).await?;
        connection.adds_unknown_tags = true;
        let body = produce_request(&[(&first, batch(&["a"])), (&second, batch(&["b"]))]);
        connection
            .exchange(Produce, version, &body)
            .await?
            .succeeded()?;
        client.expect_values(&second, &["b"]).await?;
        Ok(())
    }
);
