using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using GrainKeeper.Transactions.Tests.Hosting;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>Accounts in a PostgreSQL database and in a <see cref="TransactionHostHarness"/>, each with a balance of 100.</summary>
internal sealed class PostgresTransactionHarness : IAsyncDisposable
{
    /// <summary>Timeouts for a database, which are much longer than a process needs to restart on a loaded machine. No test waits for them to expire.</summary>
    public static readonly TransactionOptions Options = TransactionHostHarness.FastOptions with
    {
        LogPatience = 30_000,
        Commit = TransactionHostHarness.FastOptions.Commit with { VoteTimeout = 60_000, LockWait = 20_000, ResourcePatience = 10_000, AcceptorPatience = 60_000 },
    };

    private readonly TaskCompletionSource _answers = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly PostgresServer _server;

    private PostgresTransactionHarness(PostgresServer server, string identity, Func<PostgresOptions, PostgresOptions>? change, TransactionOptions options)
    {
        (_server, Identity) = (server, identity);
        Rig = new TransactionHostHarness(options, database: () =>
        {
            var incarnation = server.Participant(identity, options.Commit, change, Log);
            incarnation.BeforeStep = async (step, id) =>
            {
                if (step == PostgresStep.Answer)
                {
                    _answers.TrySetResult();
                }

                await (At?.Invoke(incarnation, step) ?? Task.CompletedTask);
            };
            return incarnation;
        });
    }

    public string Identity { get; }

    public TransactionHostHarness Rig { get; }

    /// <summary>The log entries of the database's participants.</summary>
    public FakeLogger Log { get; } = new();

    public PostgresParticipant Database => Rig.Database!;

    /// <summary>Called before each step that calls the database.</summary>
    public Func<PostgresParticipant, PostgresStep, Task>? At { get; set; }

    public static async Task<PostgresTransactionHarness> OpenAsync(PostgresServer server, Func<PostgresOptions, PostgresOptions>? change = null, TransactionOptions? options = null)
    {
        var rig = new PostgresTransactionHarness(server, server.NewIdentity(), change, options ?? Options);
        await server.OpenAccountAsync(rig.Identity);
        return rig;
    }

    /// <summary>Creates a transaction that transfers money from the harness's first account to the database.</summary>
    public TransactionRequest Transfer(CommitProtocol protocol, int amount) => new(
        protocol,
        new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
        {
            [new ParticipantId("account.a")] = TransactionHostHarness.Request(protocol, ("a", -amount)).Payloads[0],
            [Database.Options.Participant] = PostgresServer.Add(Identity, amount),
        },
        protocol == CommitProtocol.PaxosCommit ? 3 : 0,
        protocol == CommitProtocol.PaxosCommit ? [1, 2, 3] : null);

    /// <summary>Delays the vote of the user's account until the database is about to vote Yes, or has voted No.</summary>
    public void VoteLast()
    {
        Rig.DropsMessage = delivery =>
        {
            if (delivery.Envelope.From == TransactionRole.Of(Database.Options.Participant))
            {
                _answers.TrySetResult();
            }

            return false;
        };
        Rig.Account("a").Waits = () => Task.WhenAny(_answers.Task, Task.Delay(Options.Commit.LockWait));
    }

    /// <summary>Waits until all transactions are finished, and asserts that both accounts show the same outcome and that the database has no prepared transactions.</summary>
    public async Task AssertOutcomeAsync(TransactionAnswer answer, int amount, string what)
    {
        Assert.True(answer.Status is TransactionStatus.Committed or TransactionStatus.Aborted, $"{what}: {answer}\n{await Rig.DescribeAsync()}");
        await Rig.WaitUntilIdleAsync();
        var left = string.Empty;
        await Eventually.Is(async () => (left = await _server.PreparedAsync(Database.Prefix)).Length == 0, () => $"{what}: still prepared: {left}");
        var moved = answer.Status == TransactionStatus.Committed ? amount : 0;
        Assert.True(
            (Rig.Account("a").Balance, await _server.BalanceAsync(Identity)) == (100 - moved, 100 + moved),
            $"{what}, {answer}: {Rig.Account("a").Balance} and {await _server.BalanceAsync(Identity)}\n{await Rig.DescribeAsync()}");
    }

    /// <summary>Waits until the current leader has claimed the database.</summary>
    public Task WaitUntilClaimedAsync() => Eventually.Is(() => Database.Leadership is { Claimed.IsCompleted: true }, () => $"not claimed: {Database.Leadership?.Problem}", 60_000);

    public ValueTask DisposeAsync() => Rig.DisposeAsync();
}
