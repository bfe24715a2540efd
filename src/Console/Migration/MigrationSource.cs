using System.Buffers;
using System.Buffers.Binary;
using System.CommandLine;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Common.Jute;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Migration;

/// <summary>Whether ZooKeeper's servers can be replaced by a reconfiguration.</summary>
internal enum ReconfigSupport
{
    /// <summary>The credentials may change the server list.</summary>
    Allowed,

    /// <summary>Its servers run without <c>reconfigEnabled</c>.</summary>
    Disabled,

    /// <summary>The credentials may not change the server list.</summary>
    Forbidden,

    /// <summary>It is a standalone server.</summary>
    Standalone,
}

/// <summary>The ZooKeeper ensemble that is to be replaced, and its administrator.</summary>
internal sealed class MigrationSource
{
    private const string Variable = "GK_SOURCE_AUTH";
    private const int ObserverInfo = 16;
    private const int LeaderInfo = 17;
    private const int ProtocolVersion = 0x10000;

    /// <summary>The maximum id of an observer in ZooKeeper: 255 marks TTL nodes.</summary>
    private const int MaxServerId = 254;

    /// <summary>A version that no node has.</summary>
    internal const int ImpossibleVersion = int.MaxValue - 1;

    private MigrationSource(IReadOnlyList<ServerEndpoint> servers, ClientCredentials? credentials) => (Servers, Credentials) = (servers, credentials);

    /// <summary>The client addresses.</summary>
    internal IReadOnlyList<ServerEndpoint> Servers { get; }

    /// <summary>The administrator; null if none is given.</summary>
    internal ClientCredentials? Credentials { get; }

    internal static Option<string?> AuthOption() => new("--source-auth")
    {
        Description = $"ZooKeeper's administrator, for example digest:super:PASSWORD. Prefer the variable {Variable}, which does not appear in process lists",
    };

    internal static Argument<string> ServersArgument() => new("servers") { Description = "The client addresses of ZooKeeper's servers: host:port,host:port" };

    /// <exception cref="UsageException">The addresses or the credentials are invalid.</exception>
    internal static MigrationSource Parse(string servers, string? auth)
    {
        try
        {
            var parsed = ConnectString.Parse(servers);
            auth ??= Environment.GetEnvironmentVariable(Variable);
            return parsed.Chroot.Length > 0
                ? throw new UsageException($"the whole ensemble is moved, not only {parsed.Chroot}: omit the path")
                : new MigrationSource(parsed.Servers, string.IsNullOrEmpty(auth) ? null : ClientCredentials.Parse(auth));
        }
        catch (FormatException e)
        {
            throw new UsageException(e.Message);
        }
    }

    /// <summary>Opens a session at any server, as the administrator if one is given.</summary>
    internal Task<ZooKeeperConnection> ConnectAsync(CancellationToken token) => ZooKeeperConnection.OpenAsync(Servers, Credentials, isReadOnly: false, token);

    /// <summary>Returns the longest session timeout in ms that ZooKeeper grants.</summary>
    internal async Task<int> ReadMaxTimeoutAsync(CancellationToken token)
    {
        await using var connection = await ZooKeeperConnection.OpenAsync(Servers, Credentials, isReadOnly: false, token, timeout: int.MaxValue);
        return connection.Timeout;
    }

    /// <summary>Finds out whether the administrator may replace the servers. Changes nothing: both requests name a version that does not exist.</summary>
    internal static async Task<ReconfigSupport> TestReconfigAsync(ZooKeeperConnection connection, CancellationToken token)
    {
        var (error, _) = await connection.AskAsync(OpCode.Reconfig, w => new ReconfigRequest(default, default, default, ImpossibleVersion).Write(w), token);
        if (error is ErrorCode.ReconfigDisabled or ErrorCode.Unimplemented)
        {
            return error == ErrorCode.Unimplemented ? ReconfigSupport.Standalone : ReconfigSupport.Disabled;
        }

        (error, _) = await connection.AskAsync(OpCode.SetData, w => new SetDataRequest(Encoding.UTF8.GetBytes(ZooKeeperMembers.Path), default, dataIsNull: false, ImpossibleVersion).Write(w), token);
        return error == ErrorCode.BadVersion ? ReconfigSupport.Allowed : ReconfigSupport.Forbidden;
    }

    /// <summary>Finds the leader, which is the only server that listens on its quorum port, and starts an observer handshake with it.</summary>
    /// <returns>The leader, or null if none was found; and the reason why it cannot be joined, or null if it can.</returns>
    internal static async Task<(ZooKeeperMember? Leader, string? Problem)> FindLeaderAsync(IReadOnlyList<ZooKeeperMember> members, CancellationToken token)
    {
        var reasons = new List<string>();
        foreach (var member in members.Where(m => !m.IsObserver))
        {
            foreach (var address in member.QuorumAddresses)
            {
                try
                {
                    using var socket = await ZooKeeperConnection.ConnectAsync(address, token);
                    using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
                    limit.CancelAfter(TimeSpan.FromSeconds(5));
                    return (member, await IntroduceAsync(socket.GetStream(), FindFreeIds(members)[^1], limit.Token) ? null
                        : $"{address} closes the connection: its servers use TLS or SASL between each other");
                }
                catch (OperationCanceledException) when (!token.IsCancellationRequested)
                {
                    return (member, $"{address} does not answer: its servers may use SASL between each other");
                }
                catch (IOException e)
                {
                    reasons.Add($"{address}: {e.Message}");
                }
            }
        }

        return (null, $"no server accepts observers from this machine on its quorum port ({string.Join("; ", reasons)}): the new servers must reach these ports");
    }

    /// <summary>Returns the ids that no server of ZooKeeper has.</summary>
    internal static IReadOnlyList<int> FindFreeIds(IReadOnlyList<ZooKeeperMember> members) => [.. Enumerable.Range(1, MaxServerId).Except(members.Select(m => m.Id))];

    /// <summary>Sends an observer's first packet. The packet states that no epoch was promised, so it cannot influence an election.</summary>
    /// <returns>Whether the leader answers with its epoch.</returns>
    private static async Task<bool> IntroduceAsync(Stream stream, int id, CancellationToken token)
    {
        var packet = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(packet);
        writer.WriteInt(ObserverInfo);
        writer.WriteLong(0);
        writer.WriteInt(sizeof(long) + sizeof(int) + sizeof(long));
        writer.WriteLong(id);
        writer.WriteInt(ProtocolVersion);
        writer.WriteLong(0);
        writer.WriteInt(0);
        await stream.WriteAsync(packet.WrittenMemory, token);
        var type = new byte[sizeof(int)];
        return await stream.ReadAtLeastAsync(type, type.Length, throwOnEndOfStream: false, token) == type.Length && BinaryPrimitives.ReadInt32BigEndian(type) == LeaderInfo;
    }
}
