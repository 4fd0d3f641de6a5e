//! Consumer groups in the classic protocol.

use super::prelude::*;

/// Two members of a stable group, and the first as it was a generation earlier.
async fn pair(client: &Client) -> Outcome<[Member<'_>; 3]> {
    let before = client.member().await?;
    let (mut first, mut second) = (before.clone(), before.peer());
    first.share_with(&mut second).await?;
    Ok([first, second, before])
}

/// A static member, and the one that has replaced it.
async fn replaced(client: &Client) -> Outcome<[Member<'_>; 2]> {
    for (api, first) in [
        (JoinGroup, 5),
        (SyncGroup, 3),
        (Heartbeat, 3),
        (OffsetCommit, 7),
    ] {
        client.limit(api, first..);
    }
    let mut old = Member {
        instance: Some("instance"),
        ..client.consumer().await?
    };
    old.join_alone().await?;
    let mut new = old.peer();
    new.join_alone()
        .await?
        .expect(json!({"assignment": assignment(&new.topic, &[0, 1, 2])}))?;
    Ok([old, new])
}

async fn delete_group(member: &Member<'_>) -> Outcome<Response> {
    member
        .send(DeleteGroups, json!({"groups_names": [member.group]}))
        .await
}

cases!(
    /// FindCoordinator names a broker that can be reached.
    #[case("Protocol guide: FindCoordinator", each = FindCoordinator)]
    async fn find_coordinator(client: &Client) -> Outcome {
        let group = client.name();
        let response = client.coordinator(To::Any, 0, &group).await?;
        response.expect(json!({"key": group}))?;
        client
            .connect(&To::Address(client.address_of(&response)))
            .await?;
        Ok(())
    }

    /// All brokers name the same coordinator for a group.
    #[case("Protocol guide: FindCoordinator")]
    async fn one_coordinator(client: &Client) -> Outcome {
        let group = client.name();
        let first = client.coordinator(To::Any, 0, &group).await?;
        for broker in client.every_broker().await? {
            client
                .coordinator(broker, 0, &group)
                .await?
                .compare(json!({"node_id": first.get("node_id")}));
        }
        Ok(())
    }

    /// One request finds the coordinators of several groups.
    #[case("KIP-699")]
    async fn several_coordinators(client: &Client) -> Outcome {
        client.limit(FindCoordinator, 4..);
        let body = json!({"coordinator_keys": [client.name(), client.name()]});
        client
            .call(To::Any, FindCoordinator, body)
            .await?
            .expect(json!({"coordinators": [{}, {}]}))
    }

    /// The first member leads its group, and is told the protocol and the members.
    #[case("Protocol guide: JoinGroup", each = JoinGroup)]
    async fn join(client: &Client) -> Outcome {
        let mut member = client.consumer().await?;
        let response = member.join().await?;
        response.expect(json!({"leader": member.id, "protocol_name": "range", "members": [{"member_id": member.id}]}))?;
        response.compare(json!({"protocol_type": "consumer", "generation_id": 1}));
        Ok(())
    }

    /// A new member is first given its id, and then joins with it.
    #[case("KIP-394")]
    async fn member_id_required(client: &Client) -> Outcome {
        client.limit(JoinGroup, 4..);
        client
            .consumer()
            .await?
            .join_once()
            .await?
            .compare_error("MEMBER_ID_REQUIRED");
        Ok(())
    }

    /// The leader gets each member's subscription byte for byte.
    #[case("Protocol guide: JoinGroup")]
    async fn subscription_is_opaque(client: &Client) -> Outcome {
        let mut member = client.consumer().await?;
        member
            .join()
            .await?
            .expect(json!({"members": [{"metadata": subscription(&member.topic)}]}))
    }

    /// A member gets the assignment that its leader has made.
    #[case("Protocol guide: SyncGroup", each = SyncGroup)]
    async fn sync(client: &Client) -> Outcome {
        let mut member = client.consumer().await?;
        member.join().await?;
        let response = member.sync(&[(&member.id, &[2])]).await?;
        response.succeeded()?;
        response.compare(json!({"protocol_type": "consumer", "protocol_name": "range"}));
        response.expect(json!({"assignment": assignment(&member.topic, &[2])}))
    }

    /// The heartbeat of a stable group's member succeeds.
    #[case("Protocol guide: Heartbeat", each = Heartbeat)]
    async fn heartbeat(client: &Client) -> Outcome {
        client.member().await?.heartbeat().await?.succeeded()
    }

    /// A member that has left is no longer known.
    #[case("Protocol guide: LeaveGroup", each = LeaveGroup)]
    async fn leave(client: &Client) -> Outcome {
        let member = client.member().await?;
        member.leave().await?.compare_error("NONE");
        member.heartbeat().await?.compare_error("UNKNOWN_MEMBER_ID");
        Ok(())
    }

    /// A second member causes a rebalance, after which both have the same new generation and
    /// leader.
    #[case("Protocol guide: JoinGroup")]
    async fn second_member(client: &Client) -> Outcome {
        let mut first = client.member().await?;
        let (before, mut second) = (first.generation, first.peer());
        let [one, other] = first.admit(&mut second).await?;
        other.expect(json!({"generation_id": first.generation, "leader": one.get("leader")}))?;
        let has_risen = first.generation > before;
        one.ensure(has_risen, "the generation is unchanged", before + 1)?;
        (if one.text("leader") == first.id {
            one
        } else {
            other
        })
        .expect(json!({"members": [{}, {}]}))
    }

    /// Each of two members gets its own assignment.
    #[case("Protocol guide: SyncGroup")]
    async fn each_its_assignment(client: &Client) -> Outcome {
        let mut first = client.member().await?;
        let mut second = first.peer();
        let [one, other] = first.share_with(&mut second).await?;
        one.expect(json!({"assignment": assignment(&first.topic, &[0])}))?;
        other.expect(json!({"assignment": assignment(&first.topic, &[1, 2])}))
    }

    /// The group's protocol is one that every member has.
    #[case("Protocol guide: JoinGroup")]
    async fn common_protocol(client: &Client) -> Outcome {
        let mut first = Member {
            protocols: &["range", "roundrobin"],
            ..client.consumer().await?
        };
        first.join_alone().await?;
        let mut second = Member {
            protocols: &["sticky", "roundrobin"],
            ..first.peer()
        };
        let responses = first.admit(&mut second).await?;
        for (response, member) in responses.iter().zip([first, second]) {
            let agrees = response.expect(json!({"protocol_name": "roundrobin"}));
            if !member.protocols.contains(&response.text("protocol_name")) {
                return agrees;
            }
            response.tolerate(agrees);
        }
        Ok(())
    }

    /// The advertised versions of the group APIs include one that librdkafka 2.12 has.
    #[case("Clients' needs: librdkafka 2.12")]
    async fn versions_of_librdkafka(client: &Client) -> Outcome {
        client.version(JoinGroup)?;
        let response = client.api_versions().await?;
        for (api, newest) in [
            (FindCoordinator, 2),
            (JoinGroup, 5),
            (SyncGroup, 3),
            (Heartbeat, 3),
        ] {
            for entry in response.each("api_keys") {
                let oldest = entry.number("min_version");
                let checked = response.ensure(
                    entry.number("api_key") != api as i64 || oldest <= newest,
                    format!("{api:?} begins at version {oldest}, so librdkafka cannot join"),
                    "version 0",
                );
                let due = json!({"api_key": api as i16, "min_version": {"$most": newest}});
                let pattern = json!({"api_keys": {"$has": [due]}});
                checked.map_err(|problem| problem.unless_it_matches(pattern))?;
            }
        }
        Ok(())
    }

    /// A member that shares no protocol with its group is refused.
    #[case("Protocol guide: Error Codes")]
    async fn no_common_protocol(client: &Client) -> Outcome {
        let mut other = Member {
            protocols: &["sticky"],
            ..client.member().await?.peer()
        };
        other
            .try_join()
            .await
            .map_err(|it| it.merely(Status::Differs))?
            .compare_error("INCONSISTENT_GROUP_PROTOCOL");
        Ok(())
    }

    /// When a member leaves, the other takes over.
    #[case("Protocol guide: LeaveGroup")]
    async fn rebalance_after_leave(client: &Client) -> Outcome {
        let [first, mut second, _] = pair(client).await?;
        first.leave().await?;
        second
            .rejoin()
            .await?
            .expect(json!({"leader": second.id, "members": [{}]}))
    }

    /// When a member's heartbeats stop, the other takes over.
    #[case("KIP-62")]
    async fn session_timeout(client: &Client) -> Outcome {
        client.depends_on_time();
        let mut first = client.member().await?;
        let mut silent = Member {
            session_ms: client.patience().with_latency_ms(6_000),
            ..first.peer()
        };
        first.share_with(&mut silent).await?;
        // The session cannot expire sooner, and `rejoin` polls only for the response limit.
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        first
            .rejoin()
            .await?
            .expect(json!({"leader": first.id, "members": [{}]}))
    }

    /// A member of an earlier generation is told so, and gives up its partitions.
    #[case("Protocol guide: Heartbeat")]
    async fn old_generation_heartbeat(client: &Client) -> Outcome {
        let [.., before] = pair(client).await?;
        before.heartbeat().await?.refused("ILLEGAL_GENERATION")
    }

    /// A commit of an earlier generation is refused.
    #[case("Protocol guide: OffsetCommit")]
    async fn old_generation_commit(client: &Client) -> Outcome {
        let [first, _, before] = pair(client).await?;
        first.commit(5).await?;
        before.try_commit(1).await?.refused("ILLEGAL_GENERATION")?;
        first.expect_committed(5).await?;
        Ok(())
    }

    /// A commit under an unknown member id is refused.
    #[case("Protocol guide: OffsetCommit")]
    async fn unknown_member_commit(client: &Client) -> Outcome {
        Member {
            id: "unknown".to_owned(),
            ..client.member().await?
        }
        .try_commit(1)
        .await?
        .refused("UNKNOWN_MEMBER_ID")
    }

    /// While a group has members, nobody else can commit for it.
    #[case("Protocol guide: OffsetCommit")]
    async fn outside_commit(client: &Client) -> Outcome {
        client
            .member()
            .await?
            .peer()
            .try_commit(1)
            .await?
            .compare_error("UNKNOWN_MEMBER_ID");
        Ok(())
    }

    /// An emptied group keeps its offsets for its next member.
    #[case("KIP-211")]
    async fn resume(client: &Client) -> Outcome {
        let first = client.member().await?;
        first.commit(5).await?;
        first.leave().await?;
        let mut next = first.peer();
        next.join_alone().await?;
        next.expect_committed(5).await?;
        Ok(())
    }

    /// A static member that restarts gets its assignment back, without a rebalance.
    #[case("KIP-345")]
    async fn static_member_returns(client: &Client) -> Outcome {
        let [old, new] = replaced(client).await?;
        let response = new.heartbeat().await?;
        response.tolerate(response.equal(
            "the group is in generation",
            new.generation,
            old.generation,
        ));
        response.succeeded()
    }

    /// A static member that was replaced cannot commit.
    #[case("KIP-345")]
    async fn static_member_is_fenced(client: &Client) -> Outcome {
        let [old, _] = replaced(client).await?;
        old.try_commit(1).await?.refused("FENCED_INSTANCE_ID")
    }

    /// DescribeGroups reports a stable group with its member.
    #[case("KIP-40", each = DescribeGroups)]
    async fn describe(client: &Client) -> Outcome {
        let member = client.member().await?;
        let members = json!([{"member_id": member.id, "client_id": "harness", "member_assignment": assignment(&member.topic, &[0, 1, 2])}]);
        let response = member
            .send(DescribeGroups, json!({"groups": [member.group]}))
            .await?
            .supported()?;
        response.compare(json!({"groups": [{"group_id": member.group, "group_state": "Stable", "protocol_data": "range", "members": members}]}));
        Ok(())
    }

    /// A coordinator lists a group that has offsets.
    #[case("KIP-40", each = ListGroups)]
    async fn list(client: &Client) -> Outcome {
        let member = client.committer().await?;
        member.commit(1).await?;
        let response = member.send(ListGroups, json!({})).await?.supported()?;
        let is_listed = response.find("groups", "group_id", &member.group).is_some();
        response.tolerate(response.ensure(is_listed, "the group is not listed", &member.group));
        Ok(())
    }

    /// A deleted group has no offsets.
    #[case("KIP-229", each = DeleteGroups)]
    async fn delete(client: &Client) -> Outcome {
        let member = client.committer().await?;
        member.commit(5).await?;
        if !member.id.is_empty() {
            member.leave().await?;
        }
        delete_group(&member).await?.supported()?;
        member.expect_forgotten(5).await
    }

    /// A group with members is not deleted.
    #[case("KIP-229")]
    async fn delete_with_members(client: &Client) -> Outcome {
        delete_group(&client.member().await?)
            .await?
            .compare_error("NON_EMPTY_GROUP");
        Ok(())
    }
);
