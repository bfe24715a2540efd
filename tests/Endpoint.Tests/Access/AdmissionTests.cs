using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.DependencyInjection;
using Orleans.CodeGeneration;
using Orleans.Serialization.Buffers;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>An interface with a version that no server has.</summary>
[Version(7)]
public interface ILaterVersionGrain : IGrainWithStringKey
{
    Task Ping();
}

/// <summary>Tests the effects of refusals, and the ways in which one client could affect another.</summary>
public sealed class AdmissionTests(RestrictedServer restricted) : IClassFixture<RestrictedServer>
{
    private static readonly Credentials User = Credentials.None.Authenticate("digest", "alice:secret"u8, null)!;

    private GrainKeeperClientOptions Options => OptionsOf(restricted.Server) with
    {
        Credentials = [ClientCredentials.Parse("digest:" + Caller.User.Login)],
    };

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Transactions_and_their_lists_need_authentication(bool overOrleans)
    {
        await using var user = overOrleans
            ? await restricted.Grains.ConnectGrainKeeperAsync(Options)
            : await GrainKeeperClient.ConnectAsync(Options);
        await using var anonymous = overOrleans
            ? restricted.Grains.GrainKeeperTransactions(OptionsOf(restricted.Server))
            : new TransactionClient(OptionsOf(restricted.Server));
        var path = $"/kept-{overOrleans}";
        var creation = (await user.Transactions.BeginAsync())
            .Tree("root", new TreeOperation.Create(path, default));
        Assert.IsType<TransactionOutcome.Committed>(await creation.TryCommitAsync());

        var deletion = (await anonymous.BeginAsync()).Tree("root", new TreeOperation.Delete(path));
        Func<Task>[] calls =
        [
            () => deletion.TryCommitAsync(),
                () => anonymous.GetAsync(creation.Id), () => anonymous.ShowAsync(creation.Id),
            () => anonymous.ListAsync(), () => anonymous.ListDatabasesAsync(),
        ];
        foreach (var call in calls)
        {
            var refusal = await Assert.ThrowsAsync<TransactionRefusedException>(call);
            Assert.Contains("authenticated by digest", refusal.Message, StringComparison.Ordinal);
        }

        await Eventually.Is(async () => await user.ExistsAsync(path) is not null, "the node");
        Assert.Null(await user.Transactions.GetAsync(deletion.Id));
        Assert.Contains(creation.Id, (await user.Transactions.ListAsync()).Transactions.Select(t => t.Id));
        await using var sessionless = overOrleans
            ? restricted.Grains.GrainKeeperTransactions(Options)
            : new TransactionClient(Options);
        Assert.Empty((await sessionless.ListDatabasesAsync()).Databases);
    }

    [Fact]
    public async Task Exists_needs_the_read_permission_of_an_existing_node_if_configured()
    {
        await using var owner = await restricted.OpenSessionAsync(new Caller("bob:secret"));
        await owner.CreateAsync("/closed", [], acl: (31, "auth", string.Empty));
        await using var other = await GrainKeeperClient.ConnectAsync(Options);
        await Assert.ThrowsAsync<NoAuthException>(() => other.ExistsAsync("/closed"));
        Assert.Null(await other.ExistsAsync("/closed/missing"));
        var own = await owner.AskAsync(OpCode.Exists, w => new PathWatchRequest("/closed"u8, false).Write(w));
        Assert.Equal(ErrorCode.Ok, own.Header.Error);
    }

    [Fact]
    public async Task Management_grain_serves_only_admitted_clients_and_the_silo()
    {
        var grain = restricted.Grains.GetGrain<IManagementGrain>(0);
        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => grain.GetHosts());
        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => grain.ForceActivationCollection(TimeSpan.Zero));
        Assert.NotEmpty(await TransactionProofContext.CallAsync(Caller.User.Proofs, () => grain.GetHosts()));
        var local = restricted.Server.Services.GetRequiredService<IGrainFactory>();
        Assert.NotEmpty(await local.GetGrain<IManagementGrain>(0).GetHosts());
    }

    [Theory]
    [InlineData(OpCode.SubmitTransaction)]
    [InlineData(OpCode.AskTransaction)]
    [InlineData(OpCode.ShowTransaction)]
    [InlineData(OpCode.ListLoggedTransactions)]
    [Trait("Tier", "Full")]
    public async Task Connected_server_refuses_a_caller_that_the_called_server_would_admit(OpCode type)
    {
        var services = restricted.Server.Services;
        var options = services.GetRequiredService<GrainKeeperServerOptions>();
        var handler = new ServerCallHandler(services.GetRequiredService<IGrainFactory>())
        {
            Callers = new(options with { Replica = options.Replica with { RequiredSchemes = ["x509"] } }),
        };
        var body = WireClient.Bytes(RestrictedServer.CallOf(w => EntryPointTests.WriteCall(type, Caller.User, w)));
        await AllotAsync();

        var answer = string.Empty;
        var error = await Record.ExceptionAsync(async () => answer =
            Encoding.UTF8.GetString((await handler.AnswerAsync(type, body, new CallingClient(null)))!.Written.Span));

        Assert.Contains("authenticated by x509", error?.Message ?? answer, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Ticket_is_needed_to_submit_a_transaction_and_to_read_the_reasons_of_its_abort()
    {
        var (grain, ticket) = (restricted.Grains.GetGrain<ITransactionGrain>("root/1"), await AllotAsync());
        var deletion = WireClient.Bytes(w =>
        {
            new MultiHeader(OpCode.Delete, false, (ErrorCode)(-1)).Write(w);
            new PathVersionRequest("/private-name"u8, -1).Write(w);
            MultiHeader.End.Write(w);
        });
        var submission = new TransactionSubmission(ticket.Transaction!, 1, ["tree.root"], [deletion], [])
        {
            Proofs = Caller.User.Proofs, Until = ticket.Until, Seal = new byte[ticket.Seal.Length],
        };

        var forged = await grain.SubmitTransaction(submission, TransactionSubmission.MaxWait);
        var own = await grain.SubmitTransaction(submission with { Seal = ticket.Seal }, TransactionSubmission.MaxWait);

        Assert.Equal((TransactionStatus.Refused, TransactionStatus.Aborted), (forged.Status, own.Status));
        foreach (var seal in new[] { ticket.Seal, submission.Seal })
        {
            var query = new TransactionQuery(submission.Transaction, ticket.Until, seal, Caller.User.Proofs);
            var monitor = restricted.Grains.GetGrain<ITransactionMonitorGrain>("root/1");
            object[] answers = [await grain.AskTransaction(query, 0), await monitor.ShowTransaction(query)];
            Assert.All(answers, answer => Assert.Equal(
                seal == ticket.Seal, JsonSerializer.Serialize(answer).Contains("/private", StringComparison.Ordinal)));
        }

        var signer = restricted.Server.Services.GetRequiredService<DelegatedCredentialsSigner>();
        foreach (var who in new[] { User, Credentials.Server })
        {
            var lines = await restricted.Grains.GetGrain<IServerMonitorGrain>("root/1")
                .ShowTransaction(signer.Create(new(1), who), submission.Transaction);
            Assert.Equal(who.IsSuper, JsonSerializer.Serialize(lines).Contains("/private", StringComparison.Ordinal));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Monitor_changes_nothing_for_a_user_although_a_server_has_signed_the_call()
    {
        var services = restricted.Server.Services;
        var signer = services.GetRequiredService<DelegatedCredentialsSigner>();
        var (monitor, user) = (restricted.Grains.GetGrain<IServerMonitorGrain>("root/1"), signer.Create(new(1), User));
        var migration = new MigrationRecord { Number = 1, State = MigrationStage.None };

        Assert.Equal("only the administrator may do this", await monitor.HandOver(user, "root", 9));
        Assert.Null(await monitor.ExchangeMigration(user, migration.Encode()));
        await monitor.KeepLeaders(user);
        Assert.False(services.GetRequiredService<RebalanceCooldown>().IsActive);
        await monitor.HearRoom(user, 0, 0, 0, 0);
        var quorum = services.GetRequiredService<EnsembleDirectory>().Quorum;
        var capacity = services.GetRequiredService<TreeHosts>().Capacity;
        Assert.True(capacity.GetAvailable(new(1), quorum, Environment.TickCount64).PersistentData > 0);

        await monitor.AddClients(user, "root", "of a user"u8.ToArray());
        await monitor.AddClients(signer.Create(new(1), Credentials.Server), "root", "of a server"u8.ToArray());
        var tree = Path.Combine(services.GetRequiredService<GrainKeeperServerOptions>().DataDirectory, "root");
        await Eventually.Is(() => IsJournaled("of a server"), "the server's records");
        Assert.False(IsJournaled("of a user"));

        bool IsJournaled(string text) =>
            Directory.GetFiles(tree, "clients*").Any(f => File.ReadAllText(f).Contains(text, StringComparison.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Check_needs_the_administrator_or_without_one_the_owner_of_the_root()
    {
        await using var server = await EndpointServer.StartAsync();
        Assert.Matches("only the administrator may check", await CheckAsync(restricted.Server, User));
        await using var owner = await WireClient.ConnectAsync(server.Port);
        await owner.AskAsync(OpCode.Auth, Caller.User.WriteAuth, ReservedXid.Auth);
        await owner.AskAsync(OpCode.SetAcl, w =>
        {
            w.WriteString("/");
            w.WriteInt(1);
            w.WriteInt(31);
            w.WriteString("auth");
            w.WriteString(string.Empty);
            w.WriteInt(-1);
        });

        Assert.Matches("need the permission to change the ACL of /", await CheckAsync(server, Credentials.None));
        Assert.DoesNotMatch("need the permission", await CheckAsync(server, User));

        static async Task<string> CheckAsync(EndpointServer server, Credentials caller)
        {
            var query = InspectionQuery.Decode("""{"topic":"Protection"}"""u8.ToArray());
            var inspector = server.Services.GetRequiredService<IEnsembleInspector>();
            return Encoding.UTF8.GetString((await inspector.AnswerAsync("root", caller, query)).Encode());
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Paired_server_takes_requests_and_questions_only_with_the_key_of_its_pair()
    {
        await using var server = await EndpointServer.StartAsync(
            replica: r => r with { SuperDigest = DigestIdentity.Of("super", "password") });
        var (standby, key) = (server.Services.GetRequiredService<StandbyService>(), new byte[32]);
        StandbyServer[] servers = [new(new(1), $"127.0.0.1:{server.GatewayPort}")];
        var record = new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = false, IsComplete = false, Base = new(1), Key = key,
            First = new("eu", servers), Second = new("us", servers),
        };
        var stored = new ArrayBufferWriter<byte>();
        StandbyRecord.Encode(stored, record);
        Assert.Empty(await ManageAsync(new()
        {
            Action = StandbyAction.SetRecord, Record = [.. stored.WrittenSpan], Proofs = Caller.Administrator.Proofs,
        }));

        await Eventually.Is(async () => await AuthorizeAsync(key) is "", "the pair's key is accepted");

        Assert.Matches("only the administrator", await AuthorizeAsync([1]));
        var question = new StandbyQuestion.Fetch(7, 1, default, default, true, 1, 0).Encode();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(
            () => standby.AnswerAsync("root", StandbyEnvelope.Seal([1], "root", question)));
        Assert.Matches("does not belong to the pair", refusal.Message);

        Task<string> AuthorizeAsync(byte[] used) => ManageAsync(new()
        {
            Action = StandbyAction.Authorize,
            Signature = StandbyEnvelope.SignRequest(used, "root", (int)StandbyAction.Authorize, 0),
        });

        async Task<string> ManageAsync(StandbyRequest request) =>
            StandbyReport.Decode(await standby.ManageAsync("root", request.Encode())).Refusal;
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task User_cannot_end_a_session_by_a_query()
    {
        await using var session = await restricted.OpenSessionAsync(Caller.User);
        var inspector = restricted.Server.Services.GetRequiredService<IEnsembleInspector>();

        foreach (var topic in new[] { InspectionTopic.Revoke, InspectionTopic.Disconnect })
        {
            var report = await inspector.AnswerAsync("root", User, new(topic, Sessions: [session.SessionId]));
            Assert.Equal(new InspectionFailure(ErrorCode.BadArguments, $"{topic} is not a query"), report.Failure);
        }

        await session.PingAsync();
    }

    [Theory]
    [InlineData(null, "states no version")]
    [InlineData("0.9.0", "has version 0.9.0")]
    public async Task Orleans_client_that_is_too_old_gets_no_connection_but_a_remedy(string? version, string fact)
    {
        var tree = restricted.Grains.GetGrain<IZNodeTreeGrain>("root/1");

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => tree.OpenConnection(new() { Version = version }));

        Assert.Equal(
            $"the client {fact}, and this server needs 0.10.0 or later: "
                + "upgrade gk, or the program's GrainKeeper packages",
            error.Message);
    }

    [Fact]
    public async Task Handles_of_virtual_connections_are_not_close_to_each_other()
    {
        var tree = restricted.Grains.GetGrain<IZNodeTreeGrain>("root/1");
        var options = new VirtualConnectionOptions { Version = "0.10.0" };
        var (first, second) = (await tree.OpenConnection(options), await tree.OpenConnection(options));
        Assert.InRange(Math.Abs(first - second), 1L << 32, long.MaxValue);
    }

    [Fact]
    public async Task Orleans_client_cannot_deactivate_a_tree_by_a_collection_or_a_later_interface_version()
    {
        await using var bystander = await restricted.OpenSessionAsync(Caller.User);
        using var host = await RestrictedServer.ConnectOrleansAsync(restricted.Server);
        var grains = host.Services.GetRequiredService<IGrainFactory>();
        await TransactionProofContext.CallAsync(Caller.User.Proofs, async () =>
        {
            await grains.GetGrain<IManagementGrain>(0).ForceActivationCollection(TimeSpan.FromTicks(1));
            return true;
        });
        var tree = grains.GetGrain<IZNodeTreeGrain>("root/1");
        var before = (await tree.GetStatus()).Incarnation;

        tree.AsReference<ILaterVersionGrain>().Ping().Ignore();
        await Eventually.Is(() => restricted.Server.Log.Contains("requests an interface version"), "the refusal");

        await bystander.PingAsync();
        Assert.Equal(before, (await restricted.Grains.GetGrain<IZNodeTreeGrain>("root/1").GetStatus()).Incarnation);
    }

    [Theory]
    [InlineData("sys.client/a", "znodetree", 0x1_0000, true)]
    [InlineData("sys.client/hosted-a", "znodetree", 0x1_0000, false)]
    [InlineData("sys.client/a", "management", 0x1_0000, true)]
    [InlineData("sys.client/hosted-a", "management", 0x1_0000, false)]
    [InlineData("znodetree/a", "transaction", 0x1_0000, false)]
    [InlineData("sys.client/a", "account", 0x1_0020, true)]
    [InlineData("sys.client/hosted-a", "account", 0x1_0000, false)]
    [InlineData("znodetree/a", "account", 0x3_0000, false)]
    [InlineData("sys.client/a", "sys.svc.catalog", 0x1_0000, false)]
    [InlineData("sys.client/a", "sys.svc.clustering", 0x3_0000, false)]
    [InlineData("sys.client/a", "sys.svc.user.mine", 0x1_0000, true)]
    [InlineData("sys.client/a", "sys.svc.stream.agent", 0x2_0000, true)]
    public void Gateway_refuses_forged_senders_and_calls_to_internal_system_targets(
        string sender, string target, uint flags, bool passes)
    {
        var header = new ArrayBufferWriter<byte>();
        var writer = Writer.Create(header, session: null!);
        writer.WriteUInt32(flags);
        writer.WriteInt64(1);
        foreach (var part in sender.Split('/').Append(target))
        {
            IdSpanCodec.WriteRaw(ref writer, IdSpan.Create(part));
        }

        writer.Commit();
        var gateway = restricted.Server.Services.GetRequiredService<OrleansClientMiddleware>();
        Assert.Equal(passes, gateway.FindRefusal(new ReadOnlySequence<byte>(header.WrittenMemory)) is null);
    }

    [Fact]
    public async Task Each_header_is_checked_once_however_the_bytes_arrive()
    {
        byte[][] frames = [[2, 0, 0, 0, 9, 9], [2, 0, 0, 0, 3, 0, 0, 0, 5, 6, 9, 9, 9], [1, 0, 0, 0, 0, 0, 0, 0, 7]];
        for (var size = 1; size <= frames.Sum(f => f.Length); size++)
        {
            var (pipe, seen, unread) = (new Pipe(), new List<byte>(), new Queue<byte[]>(frames));
            var reader = new OrleansHeaderReader(pipe.Reader, header => seen.AddRange(header.ToArray()));
            foreach (var chunk in frames.SelectMany(f => f).Chunk(size))
            {
                await pipe.Writer.WriteAsync(chunk);
                var buffer = (await reader.ReadAsync()).Buffer;
                var consumed = buffer.Length >= unread.Peek().Length ? unread.Dequeue().Length : 0;
                reader.AdvanceTo(buffer.GetPosition(consumed), buffer.End);
            }

            Assert.Equal([5, 6, 7], seen);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Gateway_that_is_closed_to_Orleans_clients_still_serves_sessions_and_transactions(bool isDefault)
    {
        await using var server = await EndpointServer.StartAsync(
            c => isDefault ? c : c with { AcceptsOrleansClients = false },
            r => isDefault ? r with { RequiredSchemes = ["ip"] } : r);
        await using var orleans = await WireClient.DialAsync(server.GatewayPort);
        await orleans.SendAsync(new byte[] { 100, 0, 0, 0 });
        await orleans.ClosedAsync();
        Assert.Contains("gateway.orleansClients is false", server.Log.ToString(), StringComparison.Ordinal);

        await using var client = await GrainKeeperClient.ConnectAsync(OptionsOf(server));
        var transaction = (await client.Transactions.BeginAsync())
            .Tree("root", new TreeOperation.Create("/a", default));
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
    }

    private static GrainKeeperClientOptions OptionsOf(EndpointServer server) => new()
    {
        Servers = ConnectString.Parse($"127.0.0.1:{server.GatewayPort}"),
        ClusterId = "endpoint",
        ConnectTimeout = TimeSpan.FromMinutes(1),
    };

    private async Task<TransactionAnswer> AllotAsync()
    {
        var grain = restricted.Grains.GetGrain<ITransactionGrain>("root/1");
        TransactionAnswer? ticket = null;
        await Eventually.Is(
            async () => (ticket = await grain.AllotTransaction()).Status == TransactionStatus.Allotted, "an id");
        return ticket!;
    }
}
