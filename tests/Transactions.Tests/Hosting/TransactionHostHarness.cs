using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Common.Wire;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>
/// Four trees ("home", "a", "b", "c") with one transaction host each, an account in each of the last three, and three
/// acceptors. Messages are serialized. Any host can crash and be replaced by a new one that continues from the same log.
/// </summary>
internal sealed class TransactionHostHarness : ITransactionMessageRouter, IParticipantResourceResolver, IAsyncDisposable
{
    public static readonly string[] Accounts = ["a", "b", "c"];
    private readonly Guid _activation = Guid.NewGuid();
    private readonly ConcurrentDictionary<string, TransactionHost> _hosts = new();
    private readonly ConcurrentDictionary<string, FakeTransactionLog> _logs = new();
    private readonly ConcurrentBag<TransactionHost> _replaced = [];
    private readonly ConcurrentQueue<string> _failures = new();
    private readonly Dictionary<string, FakeResource> _accounts;
    private readonly Func<PostgresParticipant>? _database;
    private readonly ConcurrentBag<PostgresParticipant> _incarnations = [];

    public TransactionHostHarness(TransactionOptions? options = null, int balance = 100, Func<PostgresParticipant>? database = null)
    {
        _database = database;
        Options = options ?? LongTimeouts;
        Options.Validate();
        _accounts = Accounts.ToDictionary(n => n, _ => new FakeResource(balance));
        foreach (var name in (string[])["home", .. Accounts, .. Databases, "acceptor 1", "acceptor 2", "acceptor 3"])
        {
            Replace(name);
        }
    }

    /// <summary>Short timeouts; that of 3PC is long enough for a loaded machine.</summary>
    public static TransactionOptions FastOptions { get; } = new()
    {
        CallTimeout = 200,
        LogPatience = 1_000,
        Commit = new CommitOptions
        {
            VoteTimeout = 400, LockWait = 200, ResourcePatience = 300, ResendInterval = 25, MaxResendInterval = 200, InquiryInterval = 40, RoundTrip = 1_000, BundleWait = 2, AcceptorPatience = 400,
            Retention = 60_000,
        },
    };

    /// <summary>The same options with long timeouts, for tests that must succeed however slow the machine is.</summary>
    public static TransactionOptions LongTimeouts { get; } = FastOptions with
    {
        CallTimeout = 15_000,
        LogPatience = 60_000,
        Commit = FastOptions.Commit with { VoteTimeout = 60_000, LockWait = 30_000, ResourcePatience = 30_000, AcceptorPatience = 60_000 },
    };

    public TransactionOptions Options { get; }

    /// <summary>Crashes a host before it executes an effect. The arguments are the host's name, the state machine and the effect.</summary>
    public Func<string, TransactionStateMachine, TransactionEffect, bool>? CrashesBefore { get; set; }

    /// <summary>Selects messages to drop.</summary>
    public Func<TransactionDelivery, bool>? DropsMessage { get; set; }

    /// <summary>Returns why a participant no longer exists; null if it exists.</summary>
    public Func<ParticipantId, string?>? WhyGone { get; set; }

    public TransactionHost Home => _hosts["home"];

    /// <summary>The database as used by the current incarnation of its host.</summary>
    public PostgresParticipant? Database { get; private set; }

    private string[] Databases => _database is null ? [] : ["db"];

    public IReadOnlyCollection<string> Failures => _failures;

    public TransactionHost this[string name] => _hosts[name];

    public FakeTransactionLog LogOf(string name) => _logs.GetOrAdd(name, _ => new FakeTransactionLog());

    public FakeResource Account(string name) => _accounts[name];

    /// <summary>The sum of all accounts.</summary>
    public int Sum => _accounts.Values.Sum(a => a.Balance);

    public static TransactionRequest Request(CommitProtocol protocol, params (string Account, int Amount)[] changes) => new(
        protocol,
        changes.ToDictionary(c => new ParticipantId("account." + c.Account), c => (ReadOnlyMemory<byte>)Encoding.ASCII.GetBytes(c.Amount.ToString(CultureInfo.InvariantCulture))),
        protocol == CommitProtocol.PaxosCommit ? 3 : 0,
        protocol == CommitProtocol.PaxosCommit ? [1, 2, 3] : null);

    /// <summary>Replaces a host by one on another server, without the old host's memory.</summary>
    public void Replace(string name)
    {
        PostgresParticipant? database = null;
        if (Databases.Contains(name))
        {
            _incarnations.Add(Database = database = _database!());
        }

        var host = new TransactionHost(new TransactionHostContext(
            name,
            name.StartsWith("acceptor", StringComparison.Ordinal) ? null : name,
            1,
            Options,
            (delivery, terms) => NameOf(delivery.Envelope, terms) == name,
            this,
            database is null ? this : new SingleResourceResolver(database),
            (message, error) => _failures.Enqueue($"{message}\n{error}"),
            NullLogger.Instance)
        {
            FindRemovalReason = participant => Task.FromResult(WhyGone?.Invoke(participant)),
            NeedsTwoPhase = () => LogOf(name).Pair is not null,
            CountAcceptorRoles = () => _hosts["acceptor 1"].RoleCount,
            LeadershipStarted = (self, epoch) => database?.Lead(self, epoch),

            // A crashed host does not cancel its calls: they may still arrive.
            CrashesBefore = (machine, effect) => CrashesBefore?.Invoke(name, machine, effect) == true,
        });
        if (_hosts.TryGetValue(name, out var old))
        {
            _replaced.Add(old);
        }

        _hosts[name] = host;
        LogOf(name).Lead(host);
    }

    public async Task<TransactionId> AllotAsync()
    {
        var answer = await Home.Submissions.AllocateIdAsync();
        Assert.Equal((TransactionStatus.Allotted, Options.Commit.Retention / 2), (answer.Status, answer.AskWithin));
        return TransactionId.Parse(answer.Transaction!);
    }

    /// <summary>Submits a transaction, and repeats that while the outcome is unknown, as a client does.</summary>
    public async Task<TransactionAnswer> RunAsync(TransactionId id, TransactionRequest request, int timeout = 120_000)
    {
        var until = Environment.TickCount64 + timeout;
        while (true)
        {
            var answer = await Home.Submissions.SubmitAsync(id, request, 250);
            if (answer.Status is TransactionStatus.Committed or TransactionStatus.Aborted or TransactionStatus.Refused || Environment.TickCount64 > until)
            {
                return answer;
            }

            await Task.Delay(10);
        }
    }

    /// <summary>Waits until all participants are finished and all locks are released.</summary>
    public async Task WaitUntilIdleAsync(int timeout = 120_000)
    {
        var until = Environment.TickCount64 + timeout;
        while (true)
        {
            var open = new List<string>();
            foreach (var name in Databases)
            {
                open.AddRange((await _hosts[name].ListAsync(1000)).Where(s => !s.Finished).Select(s => $"{s.Transaction} {s.Party} {s.State}"));
            }

            foreach (var name in Accounts)
            {
                open.AddRange((await _hosts[name].ListAsync(1000)).Where(s => !s.Finished).Select(s => $"{s.Transaction} {s.Party} {s.State}"));
                if (Account(name).Holder is { } holder)
                {
                    // Simulates a participant's grain, which sends a claim regularly: a host may have crashed after it
                    // called the grain and before it recorded the answer.
                    var holdings = await _hosts[name].Participants.ClaimAsync(new ParticipantId("account." + name), _activation, fresh: true, [holder]);
                    if (holdings.FinishedTransactions.Length > 0)
                    {
                        Assert.Empty(holdings.PreparedTransactions);
                        await Account(name).UndoAsync(holder, holdings.LeaderEpoch, default);
                    }

                    open.Add($"{name} is locked by {holder}");
                }
            }

            if (open.Count == 0)
            {
                return;
            }

            if (Environment.TickCount64 >= until)
            {
                Assert.Fail($"not settled within {timeout} ms: {string.Join("; ", open)}\n{await DescribeAsync()}");
            }

            await Task.Delay(10);
        }
    }

    /// <summary>Waits for the participants, and then advances all clocks until no role or record is left.</summary>
    public async Task SkipUntilForgottenAsync()
    {
        await WaitUntilIdleAsync();
        await Eventually.Is(IsForgottenAsync, () => "a transaction is still remembered");

        async Task<bool> IsForgottenAsync()
        {
            await Task.WhenAll(_hosts.Values.Select(host => host.SkipAsync(Options.Commit.Retention / 10)));
            var roles = await Task.WhenAll(_hosts.Values.Select(host => host.InvokeAsync(() => host.RoleCount)));
            return roles.Sum() == 0 && _logs.Values.All(log => log.Entries.Count == 0);
        }
    }

    public async Task<string> DescribeAsync()
    {
        var lines = new List<TransactionLine>();
        foreach (var host in _hosts.Values.Concat(_replaced))
        {
            foreach (var summary in await host.ListAsync(1000))
            {
                lines.AddRange(await host.ShowAsync(TransactionId.Parse(summary.Transaction)));
            }
        }

        return string.Join('\n', lines.Distinct().OrderBy(l => l.At).Select(l => $"{l.At} {l.Party} {l.What}")) + string.Join('\n', _failures);
    }

    public void Send(TransactionDelivery delivery, TransactionDescriptor? terms)
    {
        if (NameOf(delivery.Envelope, terms) is { } name && _hosts.TryGetValue(name, out var host) && DropsMessage?.Invoke(delivery) != true)
        {
            var bytes = new ByteBuffer();
            CommitBatchCodec.Append(bytes, delivery);
            var batch = new CommitBatch(1, 1, 1, bytes.Written.ToArray(), []);
            batch = batch with { Awaited = delivery.IsAwaited ? [0] : null };
            host.TryDeliver(CommitBatchCodec.Read(batch), bytes.Length);
        }
    }

    public IParticipantResource? Find(ParticipantId participant) => participant.Name.StartsWith("account.", StringComparison.Ordinal) ? _accounts.GetValueOrDefault(participant.Name[8..]) : null;

    public async ValueTask DisposeAsync()
    {
        foreach (var host in _hosts.Values.Concat(_replaced))
        {
            await host.DisposeAsync();
        }

        foreach (var database in _incarnations)
        {
            await database.DisposeAsync();
        }

        Assert.Empty(_failures);
    }

    private sealed class SingleResourceResolver(IParticipantResource resource) : IParticipantResourceResolver
    {
        public IParticipantResource Find(ParticipantId participant) => resource;
    }

    private static string? NameOf(TransactionEnvelope envelope, TransactionDescriptor? terms) => envelope.To.Kind switch
    {
        TransactionRoleKind.Coordinator => envelope.Id.Home,
        TransactionRoleKind.Participant => envelope.To.Participant.Name.Split('.')[1],
        _ => new TransactionDelivery(default, envelope).FindSite(terms) is { } site ? $"acceptor {site}" : null,
    };
}
