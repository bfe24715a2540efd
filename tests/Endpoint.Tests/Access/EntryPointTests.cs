using System.Diagnostics.Metrics;
using System.Net;
using System.Reflection;
using System.Text;
using System.Text.Json;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Endpoint;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Concurrency;
using Orleans.Core.Internal;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>
/// Finds all entry points of a server in its code, tries each as an anonymous client, a user and the administrator,
/// and compares the results with <c>entry-points.txt</c>.
/// </summary>
[Trait("Tier", "Full")]
public sealed class EntryPointTests(RestrictedServer restricted) : IClassFixture<RestrictedServer>
{
    private const string Table = "tests/Endpoint.Tests/Access/entry-points.txt";
    private const string Id = "root:1:1";
    private const int UnknownServer = 9;

    /// <summary>Parts of the messages with which calls refuse a caller. Other errors count as served.</summary>
    private static readonly string[] Refusals =
    [
        "serves only clients that are authenticated", "only the administrator may", "does not prove that",
        "does not belong to the pair",
    ];

    [Fact]
    public async Task Every_entry_point_has_a_stated_rule_and_serves_exactly_its_callers()
    {
        var stated = (
            from line in Repository.Read(Table).Split('\n')
            where line is [not '#', ..]
            let words = line.Split(' ')
            from name in words[2..]
            select $"{words[0]} {words[1]} {name}").ToList();
        var found = new List<string>();
        EntryPoint[] all = [.. OpCodes(), .. StandbyActions(), .. GrainMethods(), .. Routes(), .. Words()];
        foreach (var (kind, name, serves) in all)
        {
            var served =
                (await serves(Caller.Anonymous), await serves(Caller.User), await serves(Caller.Administrator));
            var rule = served switch
            {
                (true, true, true) => "anyone",
                (false, true, true) => "authenticated",
                (false, false, true) => "administrator",
                (false, false, false) => "none",
                _ => served.ToString(),
            };
            found.Add($"{kind} {rule} {name}");
        }

        string[] differences =
        [
            .. found.Except(stated).Select(line => "found, but not stated: " + line),
            .. stated.Except(found).Select(line => "stated, but not found: " + line),
        ];
        Assert.True(differences is [], $"{Table} differs from the server:\n{string.Join('\n', differences)}");
    }

    private static bool IsRefusal(string answer) => Refusals.Any(r => answer.Contains(r, StringComparison.Ordinal));

    private static bool IsServed((ReplyHeader Header, byte[] Body) reply) =>
        reply.Header.Error
            is not (ErrorCode.SessionClosedRequireSaslAuth or ErrorCode.NoAuth or ErrorCode.Unimplemented)
        && !IsRefusal(Encoding.UTF8.GetString(reply.Body));

    private static TransactionSubmission Submission(Caller caller) => new(Id, 1, [], [], []) { Proofs = caller.Proofs };

    private static TransactionQuery Query(Caller caller) => TransactionQuery.Of(Id) with { Proofs = caller.Proofs };

    private static byte[] Standby(Caller caller, StandbyAction action = StandbyAction.Authorize) =>
        new StandbyRequest { Action = action, Proofs = caller.Proofs }.Encode();

    private IEnumerable<EntryPoint> OpCodes() => Enum.GetValues<OpCode>().Select(type =>
    {
        var isCall = type >= OpCode.GetServerInfo;
        return new EntryPoint(isCall ? "call" : "opcode", type.ToString(), async caller =>
        {
            await using var session = await restricted.OpenSessionAsync(caller);
            var xid = type == OpCode.Ping ? ReservedXid.Ping : 1;
            var inSession = IsServed(await session.AskAsync(type, w => WriteRequest(type, w), xid));
            var asCall = await CallAsync(type, w => WriteCall(type, caller, w));
            Assert.False(isCall ? inSession : asCall, $"{type} is served on the other kind of connection");
            return inSession || asCall;
        });
    });

    private IEnumerable<EntryPoint> StandbyActions() => Enum.GetValues<StandbyAction>().Select(action => new EntryPoint(
        "standby", action.ToString(), c => CallAsync(OpCode.ManageStandby, w => w.Bytes(Standby(c, action)))));

    private async Task<bool> CallAsync(OpCode type, Action<CallWriter> write)
    {
        await using var client = await restricted.OpenForCallsAsync();
        var reply = await client.AskAsync(type, RestrictedServer.CallOf(write));
        Assert.NotEqual(ErrorCode.MarshallingError, reply.Header.Error);
        return IsServed(reply);
    }

    private static void WriteRequest(OpCode type, JuteWriter writer)
    {
        switch (type)
        {
            case OpCode.Auth:
                Caller.User.WriteAuth(writer);
                return;
            case OpCode.Multi or OpCode.MultiRead:
                MultiHeader.End.Write(writer);
                return;
            case OpCode.Reconfig:
                var port = LoopbackPorts.TakeRange(3);
                writer.WriteString($"server.3=127.0.0.1:{port}:{port + 1}:observer;{port + 2}");
                writer.WriteInt(-1);
                writer.WriteInt(-1);
                writer.WriteLong(-1);
                return;
            case not (OpCode.SetWatches or OpCode.SetWatches2 or OpCode.ResumeWatches):
                writer.WriteString("/missing/node");
                break;
            default:
                break;
        }

        // All further fields are zero or empty.
        writer.WriteRaw(new byte[128]);
    }

    internal static void WriteCall(OpCode type, Caller caller, CallWriter writer)
    {
        switch (type)
        {
            case OpCode.SubmitTransaction:
                writer.Record(Submission(caller), TransactionCallCodec.Write);
                return;
            case OpCode.AskTransaction or OpCode.ShowTransaction:
                writer.Record(Query(caller), TransactionCallCodec.Write);
                return;
            case OpCode.Migrate:
                writer.Record(new MigrationRequest { Proofs = caller.Proofs }, MigrationCallCodec.Write);
                return;
            case OpCode.ManageStandby or OpCode.AskStandby:
                writer.Bytes(Standby(caller));
                return;
            case OpCode.ResolveTransaction:
                writer.Text(Id);
                writer.Text("tree.root");
                writer.Bool(false);
                break;
            case OpCode.Inspect:
                writer.Bytes("""{"topic":"Sessions"}"""u8);
                break;
            case OpCode.EndSession:
                writer.Long(1);
                break;
            case OpCode.Recover:
                writer.Bytes([]);
                writer.Bytes([]);
                break;
            case OpCode.HandOver:
                writer.OptionalLong(UnknownServer);
                break;
            default:
                // A limit, or an empty list of trees.
                writer.Int(0);
                break;
        }

        writer.Records(caller.Proofs, TransactionCallCodec.Write);
    }

    private IEnumerable<EntryPoint> GrainMethods() =>
        from grainClass in typeof(GrainKeeperServerOptions).Assembly.GetTypes()
        where grainClass is { IsAbstract: false } && grainClass.IsAssignableTo(typeof(IGrain))
        let main = grainClass.GetInterface("I" + grainClass.Name)!
        let grain = main.IsAssignableTo(typeof(IGrainWithIntegerKey))
            ? restricted.Grains.GetGrain(main, 0)
            : restricted.Grains.GetGrain(main, "root/1")
        from contract in grainClass.GetInterfaces().Append(typeof(IGrainManagementExtension))
        where contract.IsAssignableTo(typeof(IAddressable))
        let isOwn = grainClass.IsAssignableTo(contract)
        let target = isOwn ? grain : (object)grain.AsReference<IGrainManagementExtension>()
        from method in contract.GetMethods()
        select new EntryPoint((isOwn ? main : contract).Name, method.Name, c => InvokeAsync(target, method, c));

    private static async Task<bool> InvokeAsync(object grain, MethodInfo method, Caller caller)
    {
        // The proofs of servers are forged.
        var forged = new byte[32];
        object[] values =
        [
            1, 1L, false, Id, Array.Empty<string>(), Array.Empty<long>(), CancellationToken.None,
            caller.Proofs, Submission(caller), Query(caller), Standby(caller),
            new MigrationRequest { Proofs = caller.Proofs },
            new LeadershipTransferRequest(UnknownServer, caller.Proofs),
            new WritePauseRequest(1, StartsPause: false, [], caller.Proofs),
            new VirtualConnectionOptions { Version = "0.10.0" },
            new FrameBatch(1, []),
            new DelegatedCredentials(Credentials.Server.Encoded.ToArray(), forged),
            new PeerBatch(0, 1, 1, 1, 0, [], 0, forged),
            new CommitBatch(1, 1, 0, [], forged),
            new ParticipantClaim(new ParticipantCall("a.b", Id, Guid.Empty, forged), Guid.Empty, true, []),
        ];
        object[] arguments =
            [.. method.GetParameters().Select(p => values.Single(v => v.GetType() == p.ParameterType))];
        if (method.IsDefined(typeof(OneWayAttribute)))
        {
            // It has no answer, so only the server's metric shows its refusal.
            var before = CountStrangers();
            await (Task)method.Invoke(grain, arguments)!;
            await Eventually.Is(() => CountStrangers() > before, $"the refusal of {method.Name}");
            return false;
        }

        try
        {
            var result = await TransactionProofContext.CallAsync(caller.Proofs, async () =>
            {
                var started = method.Invoke(grain, arguments)!;
                var call = started is ValueTask valueTask ? valueTask.AsTask() : (Task)started;
                await call;
                return method.ReturnType.GetProperty(nameof(Task<>.Result))?.GetValue(call);
            });
            return result is not (PeerBatchOutcome.Refused or PeerBatchAck { Outcome: PeerBatchOutcome.Refused })
                && !IsRefusal(result is byte[] raw ? Encoding.UTF8.GetString(raw) : JsonSerializer.Serialize(result));
        }
        catch (Exception e) when (e is UnauthorizedAccessException || IsRefusal(e.Message))
        {
            return false;
        }
    }

    private static long CountStrangers()
    {
        var count = 0L;
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, _) =>
        {
            if (instrument.Name == "grainkeeper.peers.strangers")
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<long>((_, value, _, _) => count += value);
        listener.Start();
        listener.RecordObservableInstruments();
        return count;
    }

    private IEnumerable<EntryPoint> Routes() =>
        from part in restricted.Server.Services.GetServices<IAdminRoutes>()
        from route in new RouteRecorder(restricted.Server.Services).RoutesOf(part)
        from method in route.Metadata.GetRequiredMetadata<HttpMethodMetadata>().HttpMethods
        let path = route.RoutePattern.RawText!
        from entry in path == "/commands/{name}"
            ? CommandTable.All.SelectMany(c => c.Names, (c, name) => ("command", c.Names[0], "/commands/" + name))
            : [("http", part is AdminPages ? "pages" : path, path)]
        select new EntryPoint(entry.Item1, entry.Item2, caller => RequestAsync(method, entry.Item3, caller));

    private async Task<bool> RequestAsync(string method, string path, Caller caller)
    {
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{restricted.AdminPort}") };
        using var request = new HttpRequestMessage(new HttpMethod(method), path);
        request.Headers.Authorization = caller.Login is null ? null : new("digest", caller.Login);
        using var response = await http.SendAsync(request);
        return response.StatusCode is not (HttpStatusCode.Unauthorized or HttpStatusCode.Forbidden);
    }

    private IEnumerable<EntryPoint> Words() => FourLetterWords.All.Split(", ").Select(word => new EntryPoint(
        "word",
        word,
        async _ =>
        {
            await using var client = await WireClient.DialAsync(restricted.Server.Port);
            await client.SendAsync(Encoding.ASCII.GetBytes(word + "\0\0\0\0\0\0\0\0"));
            return !(await client.ReadTextAsync()).Contains("is not executed", StringComparison.Ordinal);
        }));

    private sealed record EntryPoint(string Kind, string Name, Func<Caller, Task<bool>> Serves);

    private sealed class RouteRecorder(IServiceProvider services) : IEndpointRouteBuilder
    {
        public IServiceProvider ServiceProvider => services;

        public ICollection<EndpointDataSource> DataSources { get; } = [];

        public IApplicationBuilder CreateApplicationBuilder() => new ApplicationBuilder(services);

        public IEnumerable<RouteEndpoint> RoutesOf(IAdminRoutes part)
        {
            part.Map(this);
            return DataSources.SelectMany(source => source.Endpoints).Cast<RouteEndpoint>();
        }
    }
}
