// client.js - what users of etcd3 for Node rely on.
'use strict'

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { createHash } = require('node:crypto')
const { once } = require('node:events')
const { readFileSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')
const {
    Etcd3,
    EtcdLockFailedError,
    EtcdPermissionDeniedError,
    GRPCGenericError,
} = require('etcd3')
const { ConnectionPool } = require('etcd3/lib/connection-pool')

const endpoints = process.env.PAWL_ENDPOINTS.split(',')
const certs = process.env.PAWL_CERTS // undefined: no TLS, no users
const waitTimeout = Number(process.env.WAIT_TIMEOUT_S ?? 300)
const facts = []

// test shows that text is true, or throws an error.
function fact(text, test) {
    facts.push([text, test])
}

// Runs a subcommand of tests/clients/cluster.
function cluster(command) {
    execFileSync(process.env.PAWL_CLUSTER, [command], { stdio: ['ignore', 2, 2] })
}

// A client that uses the endpoint first until it fails: this setting makes it try
// the last of the list first.
ConnectionPool.deterministicOrder = true
function connect(first = endpoints[0], options = identity('root', 'root')) {
    // gRPC sends the host as the TLS server name, and Node.js rejects an IP address there.
    const withName = (endpoint) => endpoint.replace('127.0.0.1', 'localhost')
    const hosts = [...endpoints.filter((e) => e !== first), first].map(withName)
    // With gRPC's shared connections, one client's wait to reconnect would fail the others too.
    const grpcOptions = { 'grpc.use_local_subchannel_pool': 1 }
    return new Etcd3({ hosts, grpcOptions, ...options })
}

// The certificate of one user and the password of another, or of none.
function identity(certificate, username) {
    if (!certs) {
        return {}
    }
    const read = (name) => readFileSync(`${certs}/${name}`)
    return {
        credentials: {
            rootCertificate: read('ca.crt'),
            certChain: read(`${certificate}.crt`),
            privateKey: read(`${certificate}.key`),
        },
        auth: username && { username, password: username },
    }
}

async function connectToLeader() {
    for (;;) {
        const { leader } = await untilAnswered(() => client.maintenance.status())
        const { members } = await untilAnswered(() => client.cluster.memberList({}))
        const member = members.find((m) => m.ID === leader)
        if (member) {
            return connect(member.clientURLs[0].replace(/^https?:\/\//, ''))
        }
        await sleep(50)
    }
}

// Applications retry a request if the member that received it has died.
async function untilAnswered(call) {
    for (;;) {
        try {
            return await call()
        } catch (error) {
            if (!(error instanceof GRPCGenericError || error.isBrokenCircuitError)) {
                throw error
            }
            await sleep(50)
        }
    }
}

// 40 puts, the leader is killed after 10; the revision of each response.
async function putWhileLeaderDies(prefix) {
    const writer = await connectToLeader()
    const revisions = {}
    for (let i = 10; i < 50; i++) {
        const key = prefix + i
        const response = await untilAnswered(() => writer.put(key).value(key))
        revisions[key] = response.header.revision
        if (i === 20) {
            cluster('kill-leader')
        }
    }
    cluster('restart')
    writer.close()
    return revisions
}

fact('keys are put, read in order, counted and deleted', async () => {
    await client.put('kv/a').value(2)
    await client.put('kv/b').value('{"json": 3}')
    await client.put('kv/c').value(1)
    assert.equal(await client.get('kv/a').number(), 2)
    assert.deepEqual(await client.get('kv/b').json(), { json: 3 })
    assert.equal(await client.get('kv/none'), null)
    const all = () => client.getAll().prefix('kv/')
    assert.equal(await all().count(), 3)
    const byValue = await all().sort('Value', 'Ascend').keys()
    assert.deepEqual(byValue, ['kv/c', 'kv/a', 'kv/b'])
    assert.deepEqual(await all().sort('Key', 'Descend').limit(1).keys(), ['kv/c'])
    const previous = await client.put('kv/a').value(4).getPrevious()
    assert.equal(String(previous.value), '2')
    assert.equal(await client.get('kv/a').revision(previous.mod_revision), '2')
    const deleted = await client.delete().prefix('kv/').getPrevious()
    assert.deepEqual(deleted.map((kv) => String(kv.key)), ['kv/a', 'kv/b', 'kv/c'])
})

fact('a namespace has its own keys', async () => {
    const [one, two] = ['one/', 'two/'].map((prefix) => client.namespace(prefix))
    await one.put('key').value('1')
    await two.put('key').value('2')
    assert.deepEqual(await one.getAll().strings(), { key: '1' })
    assert.equal(await client.get('two/key'), '2')
    await one.delete().all()
    assert.equal(await one.get('key'), null)
    assert.equal(await two.get('key'), '2')
})

fact('a transaction takes the branch that its comparisons choose', async () => {
    await client.put('txn').value('1')
    for (const [expected, branch] of [['1', 'then'], ['other', 'else']]) {
        const result = await client
            .if('txn', 'Value', '==', expected)
            .and('txn/none', 'Create', '==', 0)
            .then(client.put('txn/branch').value('then'), client.get('txn/branch'))
            .else(client.put('txn/branch').value('else'), client.get('txn/branch'))
            .commit()
        assert.equal(result.succeeded, branch === 'then')
        assert.equal(String(result.responses[1].response_range.kvs[0].value), branch)
    }
})

fact('concurrent transactions in memory lose no change', async () => {
    await client.put('counter').value(0)
    const add = () =>
        client.stm({ retries: 1000 }).transact(async (tx) => {
            await tx.put('counter').value((await tx.get('counter').number()) + 1)
        })
    await Promise.all(Array.from({ length: 10 }, add))
    assert.equal(await client.get('counter').number(), 10)
})

fact('a watch delivers puts and deletes with the value before', async () => {
    const watcher = await client.watch().prefix('watch/').withPreviousKV().create()
    const only = await client.watch().key('watch/a').only('delete').create()
    const seen = []
    watcher.on('put', (kv) => seen.push(`put ${kv.key} ${kv.value}`))
    watcher.on('delete', (kv, old) => seen.push(`delete ${kv.key} ${old.value}`))
    only.on('put', () => seen.push('a put that was not wanted'))
    const end = Promise.all([once(watcher, 'delete'), once(only, 'delete')])
    await client.put('watch/a').value('1')
    await client.delete().key('watch/a')
    await end
    assert.deepEqual(seen, ['put watch/a 1', 'delete watch/a 1'])
    await Promise.all([watcher.cancel(), only.cancel()])
    await client.put('watch/a').value('after the cancel')
    assert.equal(seen.length, 2)
})

    // The client closes its connection after the cancel of the last watch, and in close(). Its
// GOAWAY then overtakes a request of the same event loop iteration.
fact('puts get their responses while the client closes its connection', async () => {
    const own = connect()
    const watcher = await own.watch().key('last').create()
    await watcher.cancel()
    await own.put('last').value('after the cancel')
    const put = own.put('last').value('before the close').exec()
    await new Promise((resolve) => process.nextTick(resolve))
    own.close()
    await put
})

fact('a watch of compacted revisions ends with an error', async () => {
    const { header } = await client.put('compact').value('1')
    await client.put('compact').value('2')
    const revision = (await client.put('compact').value('3')).header.revision
    await client.kv.compact({ revision, physical: true })
    const watcher = client.watch().key('compact').startRevision(header.revision).watcher()
    const [error] = await once(watcher, 'error')
    assert.match(error.message, /compacted|canceled/)
})

fact('a lease is renewed until it is released, then its keys are deleted', async () => {
    const lease = client.lease(5)
    await lease.put('lease').value('1')
    for (let renewals = 0; renewals < 5; renewals++) {
        const [response] = await once(lease, 'keepaliveSucceeded')
        assert.equal(response.TTL, '5')
    }
    const watcher = await client.watch().key('lease').only('delete').create()
    assert.equal(await client.get('lease'), '1')
    lease.release()
    await once(watcher, 'delete')
    await watcher.cancel()
})

fact('the owner of a lease that another client revokes is informed', async () => {
    const lease = client.lease(5)
    const lost = once(lease, 'lost')
    await client.leaseClient.leaseRevoke({ ID: await lease.grant() })
    await lost
    assert(lease.revoked())
})

fact('a lock is rejected while another client has it', async () => {
    const lock = await client.lock('lock').ttl(600).acquire()
    const other = connect()
    await assert.rejects(other.lock('lock').acquire(), EtcdLockFailedError)
    await lock.release()
    assert.equal(await other.lock('lock').do(() => 'done'), 'done')
    other.close()
})

fact('an election has the next candidate as leader after a resignation', async () => {
    const election = client.election('service', 600)
    const first = election.campaign('first')
    await first.wait()
    const second = election.campaign('second')
    await once(second, '_isWaiting')
    const observer = await election.observe()
    assert.equal(await election.leader(), 'first')
    await first.proclaim('first again')
    while (observer.leader() !== 'first again') {
        await once(observer, 'change')
    }
    await Promise.all([second.wait(), first.resign()])
    while (observer.leader() !== 'second') {
        await once(observer, 'change')
    }
    await observer.cancel()
    await second.resign()
    assert.equal(await election.leader(), undefined)
})

fact('members, status, hash, alarms and a snapshot', async () => {
    const { members } = await client.cluster.memberList({})
    const { leader, version } = await client.maintenance.status()
    assert.deepEqual(
        members.map((m) => m.clientURLs[0].replace(/^https?:\/\//, '')).sort(),
        [...endpoints].sort()
    )
    assert(members.some((m) => m.ID === leader))
    assert.match(version, /^3\./)
    assert((await client.maintenance.hash()).hash > 0)
    assert.deepEqual((await client.maintenance.alarm({})).alarms, [])
    const stream = await client.maintenance.snapshot()
    const blobs = []
    stream.on('data', (response) => blobs.push(response.blob))
    await once(stream, 'end')
    const all = Buffer.concat(blobs)
    const digest = createHash('sha256').update(all.subarray(0, -32)).digest()
    assert(digest.equals(all.subarray(-32)))
})

fact("acknowledged puts are there after the leader's death", async () => {
    const revisions = await putWhileLeaderDies('death/')
    const { kvs } = await client.getAll().prefix('death/').exec()
    const found = kvs.map((kv) => [String(kv.key), kv.mod_revision])
    assert.deepEqual(Object.fromEntries(found), revisions)
})

fact('a watch connects again and delivers each event once and in order', async () => {
    const watching = await connectToLeader()
    const watcher = await watching.watch().prefix('events/').create()
    const got = []
    let interruptions = 0
    watcher.on('disconnected', () => interruptions++)
    const complete = new Promise((resolve) => {
        watcher.on('put', (kv) => {
            got.push(Number(kv.mod_revision))
            if (String(kv.key) === 'events/49') {
                resolve()
            }
        })
    })
    await putWhileLeaderDies('events/')
    await complete
    const { kvs } = await client.getAll().prefix('events/').exec()
    assert.deepEqual(got, [...new Set(got)].sort((a, b) => a - b))
    // A put that was retried without need is an event more.
    assert.equal(got.length, kvs.reduce((sum, kv) => sum + Number(kv.version), 0))
    assert(kvs.every((kv) => got.includes(Number(kv.mod_revision))))
    assert(interruptions > 0)
    watching.close()
})

fact('lock, lease and leadership stay while the leader dies', async () => {
    const holder = await connectToLeader()
    const lock = await holder.lock('held').ttl(60).acquire()
    const election = holder.election('held', 60)
    const campaign = election.campaign('holder')
    await campaign.wait()
    const lease = holder.lease(60)
    await lease.put('held/key').value('1')
    cluster('kill-leader')
    const other = connect()
    await assert.rejects(
        untilAnswered(() => other.lock('held').acquire()),
        EtcdLockFailedError
    )
    assert.equal(await untilAnswered(() => other.election('held').leader()), 'holder')
    assert.equal(await untilAnswered(() => other.get('held/key')), '1')
    await untilAnswered(() => lease.keepaliveOnce())
    await untilAnswered(() => campaign.proclaim('still'))
    await untilAnswered(() => lock.release())
    await (await other.lock('held').acquire()).release()
    cluster('restart')
})

// The user app may use the keys below /app/.
async function mayUseOnlyApp(certificate, username) {
    const app = connect(endpoints[0], identity(certificate, username))
    await app.put('/app/a').value('1')
    assert.deepEqual(await app.getAll().prefix('/app/').strings(), { '/app/a': '1' })
    await assert.rejects(app.put('other').value('1'), EtcdPermissionDeniedError)
    await assert.rejects(app.get('other').string(), EtcdPermissionDeniedError)
    await assert.rejects(app.getUsers(), EtcdPermissionDeniedError)
    app.close()
}

// As with etcd, the client does not log in again for a watch.
async function tokenExpires() {
    cluster('shorten-tokens')
    const old = connect()
    const watcher = await old.watch().key('login').create()
    const failed = once(watcher, 'error')
    cluster('expire-tokens')
    const [error] = await failed
    assert.match(error.message, /etcdserver: invalid auth token/)
    old.close()

    const fresh = connect()
    const event = once(await fresh.watch().key('login').create(), 'put')
    await fresh.put('login').value('after')
    const [kv] = await event
    assert.equal(String(kv.value), 'after')
    fresh.close()
}

if (certs) {
    fact('a user with a password may use only its keys', () =>
        mayUseOnlyApp('root', 'app')
    )
    fact('a user by its certificate may use only its keys', () => mayUseOnlyApp('app'))
    fact('a watch reports its expired token after a restart, and a new client works', tokenExpires)
}

let client
async function main() {
    client = connect()
    let status = 0
    for (const [text, test] of facts) {
        const timer = setTimeout(() => {
            console.log(`not ok ${text}: still not done after ${waitTimeout} s`)
            process.exit(1)
        }, waitTimeout * 1000)
        try {
            await test()
            console.log('ok', text)
        } catch (error) {
            console.error(error)
            const why = String(error.message).replaceAll(/\s+/g, ' ')
            const line = /client\.js:(\d+)/.exec(error.stack)?.[1]
            console.log(`not ok ${text}: ${why} (line ${line})`)
            status = 1
            cluster('restart')
        }
        clearTimeout(timer)
    }
    process.exit(status)
}
main()
