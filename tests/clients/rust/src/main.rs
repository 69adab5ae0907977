//! What users of etcd-client for Rust rely on.

use etcd_client::*;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::future::Future;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

type Outcome = std::result::Result<(), Box<dyn std::error::Error + Send + Sync>>;

fn endpoints() -> Vec<String> {
    let list = std::env::var("PAWL_ENDPOINTS").unwrap();
    list.split(',').map(String::from).collect()
}

async fn connect() -> Client {
    connect_to(&endpoints()).await
}

async fn connect_to(endpoints: &[String]) -> Client {
    // With a password it logs in at once, which fails while a member is down.
    until_answered(|| Client::connect(endpoints, options("root", Some("root")))).await
}

/// With the certificate of one user and the password of another, or of none. None:
/// this cluster has no TLS and no users.
fn options(certificate: &str, user: Option<&str>) -> Option<ConnectOptions> {
    let certs = std::env::var("PAWL_CERTS").ok()?;
    let read = |name: String| std::fs::read(format!("{certs}/{name}")).unwrap();
    let identity = Identity::from_pem(
        read(format!("{certificate}.crt")),
        read(format!("{certificate}.key")),
    );
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt".to_string())))
        .identity(identity);
    let options = ConnectOptions::new().with_tls(tls);
    Some(match user {
        Some(user) => options.with_user(user, user),
        None => options,
    })
}

/// Runs a subcommand of tests/clients/cluster.
fn cluster(command: &str) {
    let status = Command::new(std::env::var("PAWL_CLUSTER").unwrap())
        .arg(command)
        .stdout(Stdio::null())
        .status();
    assert!(status.unwrap().success());
}

/// test shows that text is true, or panics or returns an error. One that hangs ends the
/// program.
async fn fact<F>(text: &str, test: F) -> bool
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let wait_timeout_s = std::env::var("WAIT_TIMEOUT_S").map_or(300, |s| s.parse().unwrap());
    let Ok(outcome) = timeout(Duration::from_secs(wait_timeout_s), tokio::spawn(test)).await else {
        println!("not ok {text}: still not done after {wait_timeout_s} s");
        std::process::exit(1);
    };
    let error = match outcome {
        Ok(Ok(())) => {
            println!("ok {text}");
            return true;
        }
        Ok(Err(error)) => error.to_string(),
        Err(panic) => match panic.into_panic().downcast::<String>() {
            Ok(message) => *message,
            Err(_) => "an assertion; see the errors".to_string(),
        },
    };
    println!("not ok {text}: {}", error.replace('\n', " "));
    cluster("restart");
    false
}

/// Applications retry a request if the member that received it has died.
async fn until_answered<T, F: Future<Output = std::result::Result<T, Error>>>(mut call: impl FnMut() -> F) -> T {
    loop {
        match call().await {
            Ok(response) => return response,
            Err(error) => eprintln!("again after {error}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn grant(ttl: i64) -> i64 {
    grant_with(&connect().await, ttl).await
}

async fn grant_with(client: &Client, ttl: i64) -> i64 {
    until_answered(|| {
        let mut client = client.clone();
        async move { client.lease_grant(ttl, None).await }
    })
    .await
    .id()
}

async fn range(prefix: &str) -> Vec<KeyValue> {
    let client = connect().await;
    until_answered(|| {
        let mut client = client.clone();
        async move { client.get(prefix, Some(GetOptions::new().with_prefix())).await }
    })
    .await
    .take_kvs()
}

/// 40 puts, the leader is killed after 10; the revision of each response.
async fn put_while_leader_dies(prefix: &str) -> BTreeMap<String, i64> {
    let client = connect().await;
    let mut revisions = BTreeMap::new();
    for i in 10..50 {
        let key = format!("{prefix}{i}");
        let response = until_answered(|| {
            let (mut client, key) = (client.clone(), key.clone());
            async move { client.put(key.clone(), key, None).await }
        })
        .await;
        revisions.insert(key, response.header().unwrap().revision());
        if i == 20 {
            cluster("kill-leader");
        }
    }
    cluster("restart");
    revisions
}

async fn keys_are_read_in_order() -> Outcome {
    let mut client = connect().await;
    let mut revision = 0;
    for (key, value) in [("kv/a", "2"), ("kv/b", "3"), ("kv/c", "1")] {
        let response = client.put(key, value, None).await?;
        revision = response.header().unwrap().revision();
    }
    let sorted = GetOptions::new()
        .with_prefix()
        .with_sort(SortTarget::Value, SortOrder::Descend)
        .with_limit(2);
    let response = client.get("kv/", Some(sorted)).await?;
    let keys: Vec<_> = response.kvs().iter().map(|kv| kv.key_str().unwrap()).collect();
    assert_eq!(keys, ["kv/b", "kv/a"]);
    assert_eq!((response.count(), response.more()), (3, true));
    let old = GetOptions::new().with_prefix().with_revision(revision - 1);
    assert_eq!(client.get("kv/", Some(old)).await?.count(), 2);
    let put = client.put("kv/a", "4", Some(PutOptions::new().with_prev_key())).await?;
    assert_eq!(put.prev_key().unwrap().value(), b"2");
    let all = DeleteOptions::new().with_prefix().with_prev_key();
    assert_eq!(client.delete("kv/", Some(all)).await?.prev_kvs().len(), 3);
    Ok(())
}

async fn transaction_takes_branch() -> Outcome {
    let mut client = connect().await;
    client.put("txn", "1", None).await?;
    for (expected, branch) in [("1", "then"), ("other", "else")] {
        let inner = Txn::new().and_then([TxnOp::put("txn/branch", "else", None)]);
        let txn = Txn::new()
            .when([
                Compare::value("txn", CompareOp::Equal, expected),
                Compare::lease("txn", CompareOp::Equal, 0),
            ])
            .and_then([TxnOp::put("txn/branch", "then", None)])
            .or_else([TxnOp::txn(inner)]);
        assert_eq!(client.txn(txn).await?.succeeded(), branch == "then");
        let response = client.get("txn/branch", None).await?;
        assert_eq!(response.kvs()[0].value_str()?, branch);
    }
    Ok(())
}

async fn watch_delivers_events() -> Outcome {
    let mut client = connect().await;
    let response = client.put("watch/a", "1", None).await?;
    let start = response.header().unwrap().revision();
    let options = WatchOptions::new()
        .with_prefix()
        .with_prev_key()
        .with_watch_id(7)
        .with_start_revision(start);
    let mut stream = client.watch("watch/", Some(options)).await?;
    assert!(stream.message().await?.unwrap().created());
    client.delete("watch/a", None).await?;
    let mut events = vec![];
    while events.len() < 2 {
        let response = stream.message().await?.unwrap();
        assert_eq!(response.watch_id(), 7);
        events.extend(response.events().to_vec());
    }
    assert_eq!(events[0].event_type(), EventType::Put);
    assert_eq!(events[1].event_type(), EventType::Delete);
    assert_eq!(events[1].prev_kv().unwrap().value(), b"1");
    assert_eq!(events[1].kv().unwrap().mod_revision(), start + 1);
    stream.request_progress().await?;
    let progress = stream.message().await?.unwrap();
    assert!(progress.events().is_empty());
    assert!(progress.header().unwrap().revision() > start);
    stream.cancel(7).await?;
    assert!(stream.message().await?.unwrap().canceled());
    Ok(())
}

async fn compacted_watch() -> Outcome {
    let mut client = connect().await;
    client.put("compact", "1", None).await?;
    let response = client.put("compact", "2", None).await?;
    let revision = response.header().unwrap().revision();
    client.compact(revision, Some(CompactionOptions::new().with_physical())).await?;
    let options = WatchOptions::new().with_start_revision(revision - 1);
    let mut stream = client.watch("compact", Some(options)).await?;
    loop {
        let response = stream.message().await?.unwrap();
        if response.canceled() {
            assert_eq!(response.compact_revision(), revision);
            return Ok(());
        }
    }
}

async fn lease_is_renewed() -> Outcome {
    let mut client = connect().await;
    let lease = grant(5).await;
    client.put("lease", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut renewals) = client.lease_keep_alive(lease).await?;
    for _ in 0..6 {
        sleep(Duration::from_secs(1)).await;
        keeper.keep_alive().await?;
        assert_eq!(renewals.message().await?.unwrap().ttl(), 5);
    }
    let options = LeaseTimeToLiveOptions::new().with_keys();
    let response = client.lease_time_to_live(lease, Some(options)).await?;
    assert_eq!(response.keys(), [b"lease"]);
    let mut stream = client.watch("lease", None).await?;
    while stream.message().await?.unwrap().events().is_empty() {}
    assert_eq!(client.get("lease", None).await?.count(), 0);
    assert!(client.lease_keep_alive(lease).await.is_err());
    Ok(())
}

async fn lock_waits() -> Outcome {
    let mut client = connect().await;
    let first = client.lock("lock", None).await?;
    let options = LockOptions::new().with_lease(grant(600).await);
    let mut other = connect().await;
    let mut waiting = tokio::spawn(async move { other.lock("lock", Some(options)).await });
    assert!(timeout(Duration::from_millis(300), &mut waiting).await.is_err());
    client.unlock(first.key()).await?;
    client.unlock(waiting.await??.key()).await?;
    Ok(())
}

async fn election_has_one_leader() -> Outcome {
    let mut client = connect().await;
    let response = client.campaign("election", "first", grant(600).await).await?;
    let leader = response.leader().unwrap().clone();
    let mut observed = client.observe("election").await?;
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"first");
    let (mut other, lease) = (connect().await, grant(600).await);
    let second = tokio::spawn(async move { other.campaign("election", "second", lease).await });
    let options = ProclaimOptions::new().with_leader(leader.clone());
    client.proclaim("first again", Some(options)).await?;
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"first again");
    client.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    let next = second.await??;
    assert_eq!(observed.message().await?.unwrap().kv().unwrap().value(), b"second");
    let options = ResignOptions::new().with_leader(next.leader().unwrap().clone());
    client.resign(Some(options)).await?;
    assert!(client.leader("election").await.is_err());
    Ok(())
}

async fn maintenance() -> Outcome {
    let mut client = connect().await;
    let members = client.member_list().await?;
    let status = client.status().await?;
    assert_eq!(members.members().len(), 3);
    assert!(members.members().iter().any(|m| m.id() == status.leader()));
    assert!(status.version().starts_with("3.") && status.db_size() > 0);
    assert!(client.hash().await?.hash() > 0 && client.hash_kv(0).await?.hash() > 0);
    let alarms = client.alarm(AlarmAction::Get, AlarmType::None, None).await?;
    assert!(alarms.alarms().is_empty());
    client.defragment().await?;

    let mut snapshot = vec![];
    let mut stream = client.snapshot().await?;
    while let Some(response) = stream.message().await? {
        snapshot.extend_from_slice(response.blob());
    }
    let (data, digest) = snapshot.split_at(snapshot.len() - 32);
    assert_eq!(Sha256::digest(data).as_slice(), digest);
    Ok(())
}

async fn acknowledged_puts() -> Outcome {
    let revisions = put_while_leader_dies("death/").await;
    let found: BTreeMap<_, _> = range("death/")
        .await
        .iter()
        .map(|kv| (kv.key_str().unwrap().to_string(), kv.mod_revision()))
        .collect();
    assert_eq!(found, revisions);
    Ok(())
}

/// The revisions of all events up to the last key. An interrupted watch starts again
/// after the last event.
async fn watch_events(endpoint: String, start: i64) -> Vec<i64> {
    let mut revisions = vec![];
    loop {
        let next = revisions.last().map_or(start, |last| last + 1);
        let options = WatchOptions::new().with_prefix().with_start_revision(next);
        let mut client = connect_to(std::slice::from_ref(&endpoint)).await;
        let Ok(mut stream) = client.watch("events/", Some(options)).await else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        while let Ok(Some(response)) = stream.message().await {
            for kv in response.events().iter().filter_map(|event| event.kv()) {
                revisions.push(kv.mod_revision());
                if kv.key() == b"events/49" {
                    return revisions;
                }
            }
        }
        eprintln!("the watch at {endpoint} starts again");
    }
}

async fn watches_continue() -> Outcome {
    let response = connect().await.put("events/", "start", None).await?;
    let start = response.header().unwrap().revision();
    let watches: Vec<_> = endpoints()
        .into_iter()
        .map(|endpoint| tokio::spawn(watch_events(endpoint, start)))
        .collect();
    put_while_leader_dies("events/").await;
    // A put that was retried without need is an event more.
    let events: i64 = range("events/").await.iter().map(|kv| kv.version()).sum();
    for watch in watches {
        let revisions = watch.await?;
        assert!(revisions.windows(2).all(|pair| pair[0] < pair[1]));
        assert_eq!(revisions.len() as i64, events);
    }
    Ok(())
}

/// Returns the highest number of holders that it saw.
async fn take_turns(client: Client, holders: Arc<AtomicI32>, kills: bool) -> i32 {
    let mut most = 0;
    for turn in 0..5 {
        // With its lease a retried call finds its place again.
        let lease = grant_with(&client, 600).await;
        let lock = until_answered(|| {
            let mut client = client.clone();
            let options = LockOptions::new().with_lease(lease);
            async move { client.lock("turns", Some(options)).await }
        })
        .await;
        most = most.max(holders.fetch_add(1, Ordering::SeqCst) + 1);
        if kills && turn == 1 {
            cluster("kill-leader");
        }
        sleep(Duration::from_millis(20)).await;
        holders.fetch_sub(1, Ordering::SeqCst);
        until_answered(|| {
            let mut client = client.clone();
            let key = lock.key().to_vec();
            async move { client.unlock(key).await }
        })
        .await;
    }
    most
}

async fn lock_stays_exclusive() -> Outcome {
    let holders = Arc::new(AtomicI32::new(0));
    // All clients log in before the leader dies. A new client sends its login to the
    // endpoint that is ready first, and a refused connection is faster than a handshake.
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(connect().await);
    }
    let tasks: Vec<_> = clients
        .into_iter()
        .enumerate()
        .map(|(number, client)| tokio::spawn(take_turns(client, holders.clone(), number == 0)))
        .collect();
    for task in tasks {
        assert_eq!(task.await?, 1);
    }
    cluster("restart");
    Ok(())
}

async fn leader_moves() -> Outcome {
    let mut client = connect().await;
    let leader = client.status().await?.leader();
    let endpoint = {
        let members = client.member_list().await?;
        let member = members.members().iter().find(|m| m.id() == leader).unwrap();
        let next = members.members().iter().find(|m| m.id() != leader).unwrap();
        (member.client_urls()[0].clone(), next.id())
    };
    let mut at_leader = connect_to(&[endpoint.0]).await;
    at_leader.move_leader(endpoint.1).await?;
    while at_leader.status().await?.leader() != endpoint.1 {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// The user app may use the keys below /app/.
async fn may_use_only_app(certificate: &'static str, user: Option<&'static str>) -> Outcome {
    let mut app = Client::connect(endpoints(), options(certificate, user)).await?;
    app.put("/app/a", "1", None).await?;
    let below = GetOptions::new().with_prefix();
    assert_eq!(app.get("/app/", Some(below)).await?.count(), 1);
    for rejected in [
        app.put("other", "1", None).await.err(),
        app.get("other", None).await.err(),
        app.user_list().await.err(),
    ] {
        match rejected {
            Some(Error::GRpcStatus(status)) => {
                assert_eq!(status.message(), "etcdserver: permission denied")
            }
            other => panic!("{other:?}"),
        }
    }
    Ok(())
}

/// As with etcd, the automatic refresh does not apply to a rejected watch.
async fn token_expires() -> Outcome {
    cluster("shorten-tokens");
    let options = options("root", Some("root")).map(|o| o.with_auto_token_refresh(true));
    let mut client = Client::connect(endpoints(), options).await?;
    let mut stream = client.watch("login", None).await?;
    assert!(!stream.message().await?.unwrap().canceled());
    cluster("expire-tokens");
    while let Ok(Some(_)) = stream.message().await {}

    let watch_again = || {
        let mut client = client.clone();
        async move { client.watch("login", None).await }
    };
    let rejection = until_answered(watch_again).await.message().await?.unwrap();
    assert!(rejection.canceled(), "{rejection:?}");
    assert!(rejection.cancel_reason().ends_with("etcdserver: invalid auth token"));

    until_answered(|| client.refresh_token()).await;
    let mut stream = until_answered(watch_again).await;
    assert!(!stream.message().await?.unwrap().canceled());
    connect().await.put("login", "after", None).await?;
    let response = stream.message().await?.unwrap();
    assert_eq!(response.events()[0].kv().unwrap().value(), b"after");
    Ok(())
}

#[tokio::main]
async fn main() {
    let mut results = vec![
        fact(
            "keys are put, read in order and at old revisions, and deleted",
            keys_are_read_in_order(),
        )
        .await,
        fact(
            "a transaction takes the branch that its comparisons choose",
            transaction_takes_branch(),
        )
        .await,
        fact(
            "a watch with a chosen id delivers events, progress and its end",
            watch_delivers_events(),
        )
        .await,
        fact("a watch of compacted revisions ends with an error", compacted_watch()).await,
        fact(
            "a lease keeps its keys while it is renewed, and deletes them at its end",
            lease_is_renewed(),
        )
        .await,
        fact("a lock is granted after its release", lock_waits()).await,
        fact(
            "an election has one leader, and the next one after a resignation",
            election_has_one_leader(),
        )
        .await,
        fact("members, status, hashes, alarms and a snapshot", maintenance()).await,
        fact("leadership moves to the chosen member", leader_moves()).await,
        fact("acknowledged puts are there after the leader's death", acknowledged_puts()).await,
        fact(
            "watches deliver each event once and in order while the leader dies",
            watches_continue(),
        )
        .await,
        fact(
            "a lock has one holder at a time while the leader dies",
            lock_stays_exclusive(),
        )
        .await,
    ];
    if std::env::var("PAWL_CERTS").is_ok() {
        results.push(
            fact(
                "a user with a password may use only its keys",
                may_use_only_app("root", Some("app")),
            )
            .await,
        );
        results.push(
            fact(
                "a user by its certificate may use only its keys",
                may_use_only_app("app", None),
            )
            .await,
        );
        results.push(
            fact(
                "a watch reports its expired token after a restart, and works after a login",
                token_expires(),
            )
            .await,
        );
    }
    std::process::exit(results.contains(&false) as i32);
}
