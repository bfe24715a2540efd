using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Standby;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Console.Standby;

/// <summary>An ensemble of a pair, as the commands see it.</summary>
internal sealed class StandbyConnection : IAsyncDisposable
{
    private const string RemoteAuth = "GK_SOURCE_AUTH";
    private readonly StandbyClient _client;

    private StandbyConnection(GrainKeeperClientOptions options, IEnumerable<ClientCredentials> credentials)
    {
        Options = options;
        _client = new StandbyClient(options, credentials.Select(c => (c.Scheme, c.Auth)));
    }

    /// <summary>The addresses and the name of the ensemble.</summary>
    internal GrainKeeperClientOptions Options { get; }

    /// <summary>Its servers.</summary>
    internal IReadOnlyList<ServerStandbyReport> Servers { get; private set; } = [];

    /// <summary>The leader's report; null without a leader.</summary>
    internal StandbyReport? Leader => Servers.Select(s => s.Report).Where(r => r?.Leads == true).MaxBy(r => r!.HighestEpoch);

    /// <summary>Connects to the ensemble of the command line; to the active one if it names both.</summary>
    internal static async Task<StandbyConnection> OpenAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        await context.SelectActiveAsync(parsed, token);
        var connection = new StandbyConnection(context.ClientOptions(parsed), context.Credentials(parsed));
        return await ReadAsync(connection, token);
    }

    /// <summary>Connects to the ensemble of the command line if it is a detached standby; otherwise null.</summary>
    internal static async Task<StandbyConnection?> OpenDetachedAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        try
        {
            var own = await OpenAsync(context, parsed, token);
            if (own.Leader?.Role == PairRole.Detached)
            {
                return own;
            }

            await own.DisposeAsync();
            return null;
        }
        catch (GrainKeeperException e) when (e is not ConnectionLossException)
        {
            return null;
        }
    }

    /// <summary>Connects to the other ensemble.</summary>
    /// <param name="context">The command.</param>
    /// <param name="parsed">The command line.</param>
    /// <param name="servers">The addresses.</param>
    /// <param name="clusterId">The <c>clusterId</c>; null for the same as on the command line.</param>
    /// <param name="token">Cancels the attempt.</param>
    internal static async Task<StandbyConnection> OpenRemoteAsync(
        CommandContext context, ParseResult parsed, string servers, string? clusterId, CancellationToken token) =>
        await ReadAsync(CreateRemote(context, parsed, servers, clusterId), token);

    /// <summary>Like <see cref="OpenRemoteAsync"/>, but connects only at the first request.</summary>
    internal static StandbyConnection CreateRemote(
        CommandContext context, ParseResult parsed, string servers, string? clusterId)
    {
        var options = context.ClientOptions(parsed);
        try
        {
            clusterId ??= options.ClusterId;
            options = options with { Servers = ConnectString.Parse(servers), ClusterId = clusterId };
            return new StandbyConnection(options, RemoteCredentials(context, parsed));
        }
        catch (FormatException e)
        {
            throw new UsageException(e.Message);
        }
    }

    /// <summary>Returns the credentials for the other ensemble.</summary>
    internal static IReadOnlyList<ClientCredentials> RemoteCredentials(CommandContext context, ParseResult parsed) =>
        Environment.GetEnvironmentVariable(RemoteAuth) is { Length: > 0 } auth
            ? [ClientCredentials.Parse(auth)]
            : context.Credentials(parsed);

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _client.DisposeAsync();

    /// <summary>Reads the state of all servers again.</summary>
    internal async Task RefreshAsync(CancellationToken token) => Servers = await _client.GetReportsAsync(token);

    /// <summary>Sends a request to the leader.</summary>
    internal Task SendToLeaderAsync(StandbyRequest request, CancellationToken token) => SendAsync((Leader ?? throw NoLeader()).Server, request, token);

    /// <summary>Sends a request to a server.</summary>
    internal Task SendAsync(int server, StandbyRequest request, CancellationToken token) => _client.SendAsync(server, request, token);

    /// <summary>Describes the ensemble for the record of a pair. The addresses of the command line are preferred, because they are known to be reachable.</summary>
    internal async Task<StandbyEnsemble> DescribeAsync(string name, CancellationToken token)
    {
        var known = new Dictionary<int, string>();
        foreach (var endpoint in Options.Servers.Servers)
        {
            if (await _client.FindServerAsync(endpoint, token) is { } id)
            {
                known.TryAdd(id, endpoint.ToString());
            }
        }

        var servers = Servers.Where(s => !s.Server.Observer).Select(s => new StandbyServer(
            new ServerId(s.Server.Id),
            known.GetValueOrDefault(s.Server.Id) ?? $"{s.Server.Host}:{(Options.Tls is null && s.Server.ClientPort > 0 ? s.Server.ClientPort : s.Server.GatewayPort)}")).ToList();
        return new StandbyEnsemble(name, servers) { ClusterId = Options.ClusterId, UsesTls = Options.Tls is not null };
    }

    /// <summary>Creates the error for an ensemble without a leader.</summary>
    internal ConnectionLossException NoLeader() => new($"{Options.Servers} has no leader: check 'gk status'");

    private static async Task<StandbyConnection> ReadAsync(StandbyConnection connection, CancellationToken token)
    {
        try
        {
            await connection.RefreshAsync(token);
            return connection;
        }
        catch
        {
            await connection.DisposeAsync();
            throw;
        }
    }
}
