using System.Diagnostics.Metrics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.AtomicCommit.Sql;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Sql;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using GrainKeeper.Transactions.Tests.Hosting;
using Microsoft.Extensions.Logging.Testing;
using Npgsql;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>Tests a PostgreSQL database as a participant, with the calls of its state machine.</summary>
[Trait("Tier", "Full")]
public sealed class PostgresParticipantTests(PostgresServer server) : IClassFixture<PostgresServer>
{
    private static int _ids;

    /// <summary>Uses the privileges from the documentation for operators: the role owns the schema, and must not create any.</summary>
    [Fact]
    public async Task Schema_owner_needs_no_other_database_privileges()
    {
        using var store = await ExternalStoreProcess.StartPostgresAsync(PostgresServer.Settings);
        await using (var source = NpgsqlDataSource.Create(PostgresServer.ConnectionTo(store)))
        {
            await using var command = source.CreateCommand("CREATE ROLE limited LOGIN; CREATE SCHEMA grainkeeper AUTHORIZATION limited");
            await command.ExecuteNonQueryAsync();
        }

        await using var own = NpgsqlDataSource.Create(PostgresServer.ConnectionTo(store).Replace("Username=gk", "Username=limited", StringComparison.Ordinal));
        await using var connection = await own.OpenConnectionAsync();
        Assert.Null(await new PostgresFence("tree:db").ClaimAsync(connection, 1, CancellationToken.None));
    }

    /// <summary>Simulates a machine without power: its connections look open, but nothing answers.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Silent_database_host_delays_no_transaction_when_another_connection_answers(bool isPooled)
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        await using var forward = new PortForward(server.Store.Port);
        var hosts = isPooled ? $"127.0.0.1:{forward.Port}" : $"127.0.0.1:{((IPEndPoint)silent.LocalEndpoint).Port},127.0.0.1:{server.Store.Port}";
        await using var rig = await PostgresTransactionHarness.OpenAsync(
            server, o => o with { ConnectionString = $"Host={hosts};Username=gk;Database=postgres;Timeout=0", ResolveInterval = 3_600_000 }, TransactionHostHarness.LongTimeouts);
        await rig.WaitUntilClaimedAsync();
        if (isPooled)
        {
            Assert.InRange(forward.CutOff(), 1, int.MaxValue);
        }

        var answer = await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 70));
        await rig.AssertOutcomeAsync(answer, 70, "after the silence");
        Assert.Equal(TransactionStatus.Committed, answer.Status);
    }

    [Fact]
    public async Task SQL_parameters_of_every_type_are_stored_unchanged()
    {
        await using var rig = await ReadyAsync();
        await server.RunAsync("CREATE TABLE typed (n text, t text, b bigint, d double precision, o boolean, y bytea, m numeric, w date, j jsonb)");
        SqlValue[] values =
        [
            new SqlValue.Null(), new SqlValue.Text("ß'\\"), new SqlValue.BigInt(long.MinValue), new SqlValue.Double(0.1), new SqlValue.Bool(true),
            new SqlValue.Bytes(new byte[] { 0, 255 }), new SqlValue.Numeric("-12345678901234567890.50"), new SqlValue.Literal("2026-11-26"), new SqlValue.Literal("{\"a\": 1}"),
        ];
        var (id, answer) = await PrepareAsync(rig, new SqlOperations([new SqlStatement("INSERT INTO typed VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)", values, 1)], SqlIsolation.Serializable));
        Assert.Equal(TransactionVote.Yes, answer.Vote);
        Assert.Equal(0, await server.AskAsync<long>("SELECT count(*) FROM typed"));
        await rig.Database.ApplyAsync(id, incarnation: 0, answer.Redo);
        Assert.Equal(
            "<null>|ß'\\|-9223372036854775808|0.1|true|\\x00ff|-12345678901234567890.50|2026-11-26|{\"a\": 1}",
            await server.AskAsync<string>("SELECT coalesce(n, '<null>') || '|' || t || '|' || b || '|' || d || '|' || o || '|' || y::text || '|' || m || '|' || w || '|' || j FROM typed"));

        // Both calls may be repeated, also by a leader that does not know of the first one.
        await rig.Database.ApplyAsync(id, incarnation: 0, answer.Redo);
        Assert.Equal(1, await server.AskAsync<long>("SELECT count(*) FROM typed"));
    }

    [Fact]
    public async Task Normal_commit_and_abort_cause_no_PostgreSQL_warnings()
    {
        await using var rig = await ReadyAsync();
        var before = server.Store.Output.Length;
        var (committed, answer) = await PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = 5 WHERE name = '{rig.Identity}'", 1)]));
        await rig.Database.ApplyAsync(committed, incarnation: 0, answer.Redo);
        var (aborted, other) = await PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = 6 WHERE name = '{rig.Identity}'", 1)]));
        await rig.Database.UndoAsync(aborted, incarnation: 0, other.Undo);
        Assert.Equal(5, await server.BalanceAsync(rig.Identity));

        // PostgreSQL writes its log with a delay, but in order. Once this marker appears, all earlier warnings have appeared too.
        await server.RunAsync("DO $$ BEGIN RAISE LOG 'all is logged'; END $$");
        await Eventually.Is(() => server.Store.Output[before..].Contains("all is logged", StringComparison.Ordinal), () => server.Store.Output[before..]);
        Assert.DoesNotContain("WARNING", server.Store.Output[before..], StringComparison.Ordinal);
    }

    [Fact]
    public async Task Statement_may_return_a_type_that_the_driver_does_not_know()
    {
        await using var rig = await ReadyAsync();
        var (id, answer) = await PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = 5 WHERE name = '{rig.Identity}' RETURNING account", 1)]));
        Assert.Equal(TransactionVote.Yes, answer.Vote);
        await rig.Database.ApplyAsync(id, incarnation: 0, answer.Redo);
        Assert.Equal(5, await server.BalanceAsync(rig.Identity));
    }

    [Fact]
    public async Task Invalid_statements_cause_No_vote_with_reason_and_leave_nothing_prepared()
    {
        await using var rig = await ReadyAsync();
        await NoAsync(rig, "statement 2 affected 0 rows, 1 were expected", Statement($"UPDATE account SET balance = 5 WHERE name = '{rig.Identity}'"), Statement("UPDATE account SET balance = 0 WHERE name = 'nobody'", 1));
        await NoAsync(rig, "statement 1 affected 1 rows, 2 were expected", Statement($"SELECT * FROM account WHERE name = '{rig.Identity}'", 2));
        await NoAsync(rig, "statement 1: 23514: ", Statement($"UPDATE account SET balance = -1 WHERE name = '{rig.Identity}'"));
        await NoAsync(rig, "statement 1: 42601: ", Statement("SELEKT 1"));
        await NoAsync(rig, "statement 1: 42601: cannot insert multiple commands", Statement("SELECT 1; COMMIT"));
        await NoAsync(rig, "a statement begins with 'commit'", Statement("commit"));
        await NoAsync(rig, "0A000: cannot PREPARE a transaction that has operated on temporary objects", Statement("CREATE TEMPORARY TABLE t (n int)"));
        await NoAsync(rig, "statement 1: 2D000: ", Statement("DO $$ BEGIN COMMIT; END $$"));
        Assert.Equal(100, await server.BalanceAsync(rig.Identity));

        var bytes = new SqlOperations([Statement("SELECT 1")]).Encode();
        bytes[0] = 9;
        var id = NewId();
        var newer = await rig.Database.PrepareAsync(id, rig.Database.CreatePreparedTransactionId(id, rig.Database.Leadership!.Epoch), bytes, 100);
        Assert.Contains("format: 9 is unknown", newer.Vote.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Database_lock_conflicts_and_deadlocks_cause_No_vote_with_reason()
    {
        await using var rig = await ReadyAsync();
        await server.OpenAccountAsync(rig.Identity + "-2");
        string Change(string suffix) => $"UPDATE account SET balance = balance + 1 WHERE name = '{rig.Identity}{suffix}'";
        await using var other = await server.Source.OpenConnectionAsync();
        await using (var transaction = await other.BeginTransactionAsync())
        {
            await using var command = other.CreateCommand();
            command.CommandText = Change("");
            await command.ExecuteNonQueryAsync();
            await NoAsync(rig, "statement 1: another transaction holds a lock in the database for longer than LockWait", Statement(Change("")));
            await NoAsync(rig, "statement 1: another transaction has changed what this one reads or writes", isolation: SqlIsolation.RepeatableRead, whileWaiting: async () =>
            {
                await WaitsForLockAsync();
                await transaction.CommitAsync();
            }, lockWait: 30_000, statements: Statement(Change("")));
        }

        await using (var transaction = await other.BeginTransactionAsync())
        {
            await using var command = other.CreateCommand();
            command.CommandText = "SET LOCAL deadlock_timeout = '60s'; " + Change("-2");
            await command.ExecuteNonQueryAsync();

            // A waiting session checks for a deadlock once, after its own timeout: the other one must be waiting by then.
            var otherWaits = Statement("DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.01); END LOOP; END $$");
            await NoAsync(rig, "statement 3: deadlock in the database", whileWaiting: async () =>
            {
                await IsLockedAsync(rig.Identity);
                command.CommandText = Change("");
                await command.ExecuteNonQueryAsync();
            }, lockWait: 30_000, statements: [Statement(Change("")), otherWaits, Statement(Change("-2"))]);
        }
    }

    [Fact]
    public async Task Resolver_reports_its_transactions_that_a_restored_log_lacks_and_rolls_none_back()
    {
        await using var rig = await ReadyAsync();
        await rig.Rig.Home.Submissions.AllocateIdAsync();
        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();
        var epoch = rig.Database.Leadership!.Epoch;
        Assert.True(epoch > 1);
        var (orphan, own, ofOtherEnsemble, other) = ($"{rig.Database.Prefix}{epoch - 1}:home:1:7", $"{rig.Database.Prefix}{epoch}:home:1:8", $"gk:other{rig.Identity}:1:home:1:7", $"theirs {rig.Identity}");
        foreach (var gid in new[] { orphan, own, ofOtherEnsemble, other })
        {
            await PrepareByHandAsync(gid);
        }

        await Eventually.Is(() => rig.Database.Leadership!.Prepared.Count == 2, () => "not all are reported");
        Assert.Equal(
            [(orphan, "home:1:7", "no longer in the log"), (own, "home:1:8", "not in the log")],
            rig.Database.Leadership!.Prepared.Select(p => (p.Mark.Gid, p.Mark.Id.ToString(), p.State)));
        foreach (var gid in new[] { orphan, own, ofOtherEnsemble, other })
        {
            Assert.True(await IsPreparedAsync(gid), gid);
            await server.RunAsync($"ROLLBACK PREPARED '{gid}'");
        }
    }

    [Fact]
    public async Task Recreated_ensemble_reports_a_transaction_of_the_earlier_history_and_does_not_reuse_its_id()
    {
        await using var rig = await ReadyAsync();
        var prefixes = new List<string>();
        foreach (var history in new[] { 1, 2 })
        {
            rig.Database.ReadOrigin = () => new HistoryId(history);
            rig.Database.Lead(rig.Database.Leadership!.Host, rig.Database.Leadership.Epoch);
            prefixes.Add(rig.Database.Prefix);
        }

        var earlier = $"{prefixes[0]}1:home:1:7";
        await PrepareByHandAsync(earlier);

        Assert.Equal([$"gk:{rig.Identity}.000000000001:", $"gk:{rig.Identity}.000000000002:"], prefixes);
        await Eventually.Is(() => rig.Database.Leadership!.Prepared.Any(p => p.Mark.Gid == earlier), "the report");
        await server.RunAsync($"ROLLBACK PREPARED '{earlier}'");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Database_stays_prepared_if_a_promotion_has_lost_the_decision(bool isVoteLost)
    {
        await using var rig =
            await PostgresTransactionHarness.OpenAsync(server, null, TransactionHostHarness.LongTimeouts);
        await rig.WaitUntilClaimedAsync();
        var (id, request) = (await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 30));
        var database = rig.Database.Options.Participant;
        rig.Rig.DropsMessage = d => d.Envelope.To == TransactionRole.Of(database)
            && d.Envelope.Message is TransactionMessage.Decide { Decision: Decision.Commit };
        var answer = await rig.Rig.RunAsync(id, request);
        await Eventually.Is(() => rig.Rig.Account("a").Balance == 70, () => $"the account does not commit: {answer}");

        rig.Rig.LogOf("home").Lose(_ => true);
        rig.Rig.LogOf("db").Lose(e => isVoteLost && e.Record is TransactionRecord.Prepared);
        rig.Rig.Replace("home");
        rig.Rig.Replace("db");

        await Eventually.Is(
            async () => (await rig.Rig.Home.Submissions.GetOutcomeAsync(id, 0)).Status == TransactionStatus.InDoubt,
            () => "the coordinator does not report the lost decision");
        Assert.Equal(TransactionStatus.InDoubt, (await rig.Rig.Home.Submissions.SubmitAsync(id, request, 0)).Status);
        Assert.True(Assert.Single(await rig.Rig["db"].ListAsync(10)).InDoubt);
        await rig.Rig["db"].Participants.ResolveAsync(id, database, Decision.Commit);
        await Eventually.Is(async () => await server.BalanceAsync(rig.Identity) == 130, () => "it does not commit");
    }

    [Fact]
    public async Task Ensembles_of_a_pair_share_a_fence_that_also_excludes_leaders_from_before_the_pair()
    {
        await using var rig = await ReadyAsync();
        var (before, lineage) = (rig.Database, default(Lineage) with { Id = Random.Shared.NextInt64() });
        var orphan = $"{before.Prefix}{before.Leadership!.Epoch}:home:1:9";
        await PrepareByHandAsync(orphan);
        rig.Rig.LogOf("db").Lineage = lineage;
        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();

        await using var connection = await before.OpenAsync(default);
        var epoch = rig.Database.Leadership!.Epoch;
        Assert.Equal(epoch, await new PostgresFence(rig.Identity).EpochAsync(connection, default));
        await Eventually.Is(() => rig.Database.Leadership!.Prepared.Any(p => p.Mark.Gid == orphan), "the older one");
        await server.RunAsync($"ROLLBACK PREPARED '{orphan}'");
        var answer = await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 30));
        Assert.Equal(TransactionStatus.Committed, answer.Status);

        // The other ensemble has another name and another secret, and so another identity in its configuration.
        await using var other = await PostgresTransactionHarness.OpenAsync(server);
        other.Rig.LogOf("db").Lineage = lineage;
        other.Rig.Replace("db");
        await Eventually.Is(() => other.Database.Prefix == rig.Database.Prefix, "the same prefix");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Restored_ensemble_leaves_the_fence_to_its_original_until_its_first_transaction(bool recordsLoss)
    {
        await using var rig = await ReadyAsync();
        var (original, fence) = (rig.Database.Leadership!.Epoch, new PostgresFence(rig.Identity));
        rig.Rig.LogOf("db").Lineage = recordsLoss ? default(Lineage).WithLossBefore(new((int)original + 1)) : default;
        for (var skipped = 0; skipped < (recordsLoss ? 0 : 1_000); skipped++)
        {
            rig.Rig.LogOf("db").Lead();
        }

        rig.Rig.Replace("db");
        await Eventually.Is(() => rig.Database.Leadership?.LastCheckedAt is not null, "the first check");
        await using var connection = await rig.Database.OpenAsync(default);
        Assert.Equal(original, await fence.EpochAsync(connection, default));

        var answer = await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 30));

        await rig.WaitUntilClaimedAsync();
        await rig.AssertOutcomeAsync(answer, 30, "the first transaction");
        Assert.Equal(rig.Database.Leadership!.Epoch, await fence.EpochAsync(connection, default));
    }

    [Fact]
    public async Task Detached_standby_does_not_take_the_fence_of_its_original()
    {
        await using var rig = await ReadyAsync();
        var original = rig.Database;
        rig.Rig.LogOf("db").Lineage = new Lineage(default, default, Copy: 7) { Id = ~7 };

        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();

        await using var connection = await original.OpenAsync(default);
        Assert.Equal(original.Leadership!.Epoch, await new PostgresFence(rig.Identity).EpochAsync(connection, default));
        Assert.NotEqual(original.Prefix, rig.Database.Prefix);
    }

    [Fact]
    public async Task Abort_for_a_transaction_that_a_restored_log_lacks_does_not_roll_it_back()
    {
        await using var rig = await ReadyAsync();
        var id = await rig.Rig.AllotAsync();
        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();
        var gid = $"{rig.Database.Prefix}{rig.Database.Leadership!.Epoch - 1}:{id}";
        rig.Rig.Send(new TransactionDelivery(CommitProtocol.TwoPhase, new TransactionEnvelope(id, TransactionRole.Coordinator, TransactionRole.Of(rig.Database.Options.Participant), new TransactionMessage.Decide(Decision.Abort))), null);
        await Eventually.Is(async () => (await rig.Rig["db"].ListAsync(10)).Any(r => r.Finished), () => "the participant does not abort");

        await PrepareByHandAsync(gid);

        await Eventually.Is(() => rig.Database.Leadership!.Prepared is [{ State: "no longer in the log" }], () => "it is not reported");
        Assert.True(await IsPreparedAsync(gid));
        await server.RunAsync($"ROLLBACK PREPARED '{gid}'");
    }

    [Fact]
    public async Task Prepared_transaction_older_than_log_retention_is_left_to_administrator()
    {
        var options = PostgresTransactionHarness.Options;
        await using var rig = await PostgresTransactionHarness.OpenAsync(server, options: options with { Commit = options.Commit with { Retention = 500 } });
        await rig.WaitUntilClaimedAsync();
        var gid = $"{rig.Database.Prefix}1:home:1:9";
        await PrepareByHandAsync(gid);
        await Eventually.Is(() => server.AskAsync<bool>($"SELECT clock_timestamp() - prepared > interval '500 ms' FROM pg_prepared_xacts WHERE gid = '{gid}'"), () => "its time stands still");
        rig.Rig.Replace("db");
        await Eventually.Is(() => rig.Database.Leadership?.LastCheckedAt is not null, () => rig.Database.Leadership?.Problem ?? "not looked at");
        Assert.True(await IsPreparedAsync(gid));
        Assert.Equal("no longer in the log", Assert.Single(rig.Database.Leadership!.Prepared).State);
        Assert.Contains(
            rig.Log.Collector.Problems(),
            l => l.Contains(gid, StringComparison.Ordinal)
                && l.Contains("COMMIT PREPARED or ROLLBACK PREPARED", StringComparison.Ordinal));
        await server.RunAsync($"ROLLBACK PREPARED '{gid}'");
    }

    [Fact]
    public async Task Prepared_transaction_lost_in_failover_is_logged_as_error()
    {
        var log = new FakeLogger();
        await using var rig = await ReadyAsync();
        await using var reporter = server.Participant(rig.Identity, PostgresTransactionHarness.Options.Commit, logger: log);
        var mark = PreparedTransactionId.Decode(rig.Database.CreatePreparedTransactionId(NewId(), 1)) with { Xid = "1000000000" };
        await reporter.FinishAsync(mark, commit: true);
        Assert.Contains(
            log.Collector.Problems(),
            l => l.Contains(mark.Gid, StringComparison.Ordinal) && l.Contains("is lost", StringComparison.Ordinal)
                && l.Contains("permanently inconsistent", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Long_prepared_transactions_are_reported_in_metrics_and_logged_as_warning()
    {
        var log = new FakeLogger();
        var limits = PostgresTransactionHarness.Options.Commit;
        await using var rig = await PostgresTransactionHarness.OpenAsync(server);
        await using var database = server.Participant(rig.Identity, limits, o => o with { WarnAge = 1_000, ResolveInterval = 100 }, log);
        using var watched = GrainKeeperMetrics.RegisterDatabases(() => [(rig.Identity, database.Leadership?.Prepared.Count ?? 0, database.Leadership?.Prepared.Select(p => p.Age).FirstOrDefault() ?? 0)]);
        var measured = new Dictionary<string, long>();
        using var listener = new MeterListener
        {
            InstrumentPublished = (instrument, self) =>
            {
                if (instrument.Meter.Name == GrainKeeperMetrics.MeterName && instrument.Name.StartsWith("grainkeeper.databases", StringComparison.Ordinal))
                {
                    self.EnableMeasurementEvents(instrument);
                }
            },
        };
        listener.SetMeasurementEventCallback<long>((instrument, value, tags, _) =>
        {
            if (tags.ToArray().Any(t => Equals(t.Value, rig.Identity)))
            {
                measured[instrument.Name] = value;
            }
        });
        listener.Start();
        database.Lead(rig.Rig["db"], 1);
        var gid = $"{database.Prefix}1:home:1:9";
        await PrepareByHandAsync(gid);
        await Eventually.Is(
            () => log.Collector.Problems().Any(l => l.Contains(gid, StringComparison.Ordinal)
                && l.Contains("1 transactions stay prepared", StringComparison.Ordinal)),
            () => string.Join('\n', log.Collector.Problems()));
        listener.RecordObservableInstruments();
        Assert.Equal(1, measured["grainkeeper.databases.prepared"]);
        Assert.True(measured["grainkeeper.databases.prepared.age"] >= 1_000, $"{measured["grainkeeper.databases.prepared.age"]} ms");
        await server.RunAsync($"ROLLBACK PREPARED '{gid}'");
        await Eventually.Is(() => database.Leadership!.Prepared.Count == 0, () => "it is still reported");
    }

    [Fact]
    public async Task Manual_decision_that_contradicts_the_outcome_is_logged_as_error()
    {
        var log = new FakeLogger();
        await using var rig = await ReadyAsync();
        await using var reporter = server.Participant(rig.Identity, PostgresTransactionHarness.Options.Commit, logger: log);
        foreach (var commit in new[] { true, false })
        {
            var (id, answer) = await PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = balance + 1 WHERE name = '{rig.Identity}'")]));
            var mark = PreparedTransactionId.Decode(answer.Redo);
            await server.RunAsync($"{(commit ? "ROLLBACK" : "COMMIT")} PREPARED '{mark.Gid}'");
            await reporter.FinishAsync(mark, commit);
            Assert.Contains(
                log.Collector.Problems(),
                l => l.Contains(mark.Gid, StringComparison.Ordinal)
                    && l.Contains("permanently inconsistent", StringComparison.Ordinal)
                    && l.Contains(commit ? "aborted" : "committed", StringComparison.Ordinal));
            Assert.Equal(id, mark.Id);
        }
    }

    [Fact]
    public async Task Replaced_leader_cannot_prepare_transactions_at_any_step()
    {
        await using var rig = await ReadyAsync();
        var first = rig.Database;
        foreach (var step in new[] { PostgresStep.Connect, PostgresStep.Lock, PostgresStep.Prepare })
        {
            var old = rig.Database;
            var (reached, go) = (NewSignal(), NewSignal());
            rig.At = async (incarnation, at) =>
            {
                if (incarnation == old && at == step)
                {
                    reached.TrySetResult();
                    await go.Task;
                }
            };
            var preparing = PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = balance + 1 WHERE name = '{rig.Identity}'", 1)]));
            await reached.Task;
            rig.Rig.Replace("db");
            await rig.WaitUntilClaimedAsync();
            go.SetResult();
            var (_, answer) = await preparing;
            Assert.Equal(VoteKind.No, answer.Vote.Kind);
            Assert.Equal(string.Empty, await server.PreparedAsync(old.Prefix));
        }

        var own = NewId();
        var refused = await first.PrepareAsync(own, first.CreatePreparedTransactionId(own, first.Leadership!.Epoch), PostgresServer.Add(rig.Identity, 1), 500);
        Assert.Equal(VoteKind.No, refused.Vote.Kind);
        Assert.Contains("claimed the database", refused.Vote.Reason, StringComparison.Ordinal);
        Assert.Equal(100, await server.BalanceAsync(rig.Identity));
    }

    [Fact]
    public async Task Stale_claim_of_replaced_leader_does_not_disturb_its_successor()
    {
        await using var rig = await ReadyAsync();
        var old = rig.Database.Leadership!;
        rig.Rig.Replace("db");
        await rig.WaitUntilClaimedAsync();
        var (reached, go) = (NewSignal(), NewSignal());
        rig.At = async (_, at) =>
        {
            if (at == PostgresStep.Prepare)
            {
                reached.TrySetResult();
                await go.Task;
            }
        };
        var preparing = PrepareAsync(rig, new SqlOperations([Statement($"UPDATE account SET balance = balance + 1 WHERE name = '{rig.Identity}'", 1)]), 30_000);
        await reached.Task;
        await using (var connection = await server.Source.OpenConnectionAsync())
        {
            Assert.StartsWith("a later leader", await new PostgresFence(rig.Identity).ClaimAsync(connection, old.Epoch, CancellationToken.None), StringComparison.Ordinal);
        }

        go.SetResult();
        var (id, answer) = await preparing;
        Assert.Equal(TransactionVote.Yes, answer.Vote);
        await rig.Database.UndoAsync(id, rig.Database.Leadership!.Epoch, answer.Undo);
        Assert.Equal(100, await server.BalanceAsync(rig.Identity));
    }

    [Fact]
    public async Task PostgreSQL_without_prepared_transactions_is_rejected_with_remedy()
    {
        using var store = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=0");
        await using var rig = await PostgresTransactionHarness.OpenAsync(server, o => o with { ConnectionString = PostgresServer.ConnectionTo(store) });
        await Eventually.Is(() => rig.Database.Leadership?.Problem?.StartsWith("max_prepared_transactions", StringComparison.Ordinal) == true, () => rig.Database.Leadership?.Problem ?? "no leader");
        var (_, answer) = await PrepareAsync(rig, new SqlOperations([Statement("SELECT 1")]), 300);
        Assert.StartsWith("max_prepared_transactions is 0", answer.Vote.Reason, StringComparison.Ordinal);
        Assert.Contains("for example 100", answer.Vote.Reason, StringComparison.Ordinal);
        Assert.Equal(answer.Vote.Reason, rig.Database.Leadership!.Problem);

        store.Kill();
        var (_, away) = await PrepareAsync(rig, new SqlOperations([Statement("SELECT 1")]), 300);
        Assert.Equal(VoteKind.No, away.Vote.Kind);
        await Eventually.Is(() => rig.Database.Leadership!.Problem == "the database cannot be reached: ConnectionRefused", () => rig.Database.Leadership!.Problem ?? "none", 30_000);
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private static SqlStatement Statement(string text, long? rows = null) => new(text, [], rows);

    private static TransactionId NewId() => new("home", 99, Interlocked.Increment(ref _ids));

    private static async Task<(TransactionId Id, TransactionInput.ResourcePrepared Answer)> PrepareAsync(PostgresTransactionHarness rig, SqlOperations operations, int lockWait = 1_000)
    {
        await Eventually.Is(() => rig.Database.Leadership is not null, () => "no leader");
        var id = NewId();
        return (id, await rig.Database.PrepareAsync(id, rig.Database.CreatePreparedTransactionId(id, rig.Database.Leadership!.Epoch), Raw(operations), lockWait));
    }

    // Requests of a client that does not validate them.
    private static byte[] Raw(SqlOperations operations)
    {
        try
        {
            return operations.Encode();
        }
        catch (FormatException)
        {
            var text = operations.Statements[0].Text;
            var bytes = new SqlOperations([new SqlStatement("SELECT".PadRight(text.Length), [])]).Encode();
            System.Text.Encoding.ASCII.GetBytes(text.PadRight(Math.Max(text.Length, 6))).CopyTo(bytes, bytes.AsSpan().IndexOf("SELECT"u8));
            return bytes;
        }
    }

    private async Task<PostgresTransactionHarness> ReadyAsync()
    {
        var rig = await PostgresTransactionHarness.OpenAsync(server);
        await rig.WaitUntilClaimedAsync();
        return rig;
    }

    private Task NoAsync(PostgresTransactionHarness rig, string expected, params SqlStatement[] statements) => NoAsync(rig, expected, null, 200, SqlIsolation.ReadCommitted, statements);

    private async Task NoAsync(
        PostgresTransactionHarness rig, string expected, Func<Task>? whileWaiting, int lockWait = 200, SqlIsolation isolation = SqlIsolation.ReadCommitted, params SqlStatement[] statements)
    {
        var preparing = PrepareAsync(rig, new SqlOperations(statements, isolation), lockWait);
        if (whileWaiting is not null)
        {
            await whileWaiting();
        }

        var (_, answer) = await preparing;
        Assert.Equal(VoteKind.No, answer.Vote.Kind);
        Assert.StartsWith(expected, answer.Vote.Reason, StringComparison.Ordinal);
        Assert.Equal(string.Empty, await server.PreparedAsync(rig.Database.Prefix));
        await Eventually.Is(async () => await server.LocksAsync() == 0, () => "session locks are left");
    }

    private Task WaitsForLockAsync() => Eventually.Is(
        async () => await server.AskAsync<long>("SELECT count(*) FROM pg_locks WHERE NOT granted") > 0, () => "no session waits for a lock");

    private Task IsLockedAsync(string account) => Eventually.Is(
        async () => await server.AskAsync<long>($"SELECT count(*) FROM (SELECT FROM account WHERE name = '{account}' FOR UPDATE SKIP LOCKED) AS free") == 0, () => $"{account} is not locked");

    private async Task PrepareByHandAsync(string gid)
    {
        await using var connection = await server.Source.OpenConnectionAsync();
        await using var command = connection.CreateCommand();
        command.CommandText = string.Create(CultureInfo.InvariantCulture, $"BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION '{gid}'");
        await command.ExecuteNonQueryAsync();
    }

    private Task<bool> IsPreparedAsync(string gid) => server.AskAsync<bool>($"SELECT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = '{gid}')");
}
