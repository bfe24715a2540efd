using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using GrainKeeper.Core.Migration;
using GrainKeeper.Grains.Migration;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>Connections to ZooKeeper's servers.</summary>
public sealed class ZooKeeperConnectorTests : IDisposable
{
    private readonly TcpListener _client = new(IPAddress.Loopback, 0);
    private readonly TcpListener _quorum = new(IPAddress.Loopback, 0);
    private readonly MigrationRecord _record;

    public ZooKeeperConnectorTests()
    {
        _client.Start();
        _quorum.Start();
        _record = new MigrationRecord { Source = [$"{_client.LocalEndpoint}"], ElectionAddresses = [$"{_quorum.LocalEndpoint}"] };
    }

    public void Dispose()
    {
        _client.Dispose();
        _quorum.Dispose();
    }

    [Fact]
    public async Task Certificate_that_cannot_be_read_now_is_a_reason_to_try_again()
    {
        using var zooKeeper = new ZooKeeperClientPort($"server.1={_quorum.LocalEndpoint}:3888:participant");
        var connector = new ZooKeeperConnector(_record with { Source = [zooKeeper.Address], UsesTls = true }, new UnreadableCertificate());
        var error = await Assert.ThrowsAsync<IOException>(() => connector.ConnectAsync(CancellationToken.None));
        Assert.Contains("the key does not belong to the certificate", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Leader_is_found_while_ZooKeeper_accepts_no_session()
    {
        using var zooKeeper = new ZooKeeperClientPort(string.Empty) { IsCommitting = false };
        var connector = new ZooKeeperConnector(_record with { Source = [zooKeeper.Address], QuorumAddresses = [$"{_quorum.LocalEndpoint}"] }, null);
        var (stream, address) = await connector.ConnectAsync(CancellationToken.None);
        await stream.DisposeAsync();
        Assert.Equal($"{_quorum.LocalEndpoint}", address);

        // Simulates that another program has answered at this address: the connector must then read the addresses from ZooKeeper again.
        connector.ForgetServers();
        await Assert.ThrowsAsync<IOException>(() => connector.ConnectAsync(CancellationToken.None));
    }

    [Fact]
    public async Task Server_that_only_listens_for_elections_is_found_until_it_stops()
    {
        var connector = new ZooKeeperConnector(_record, null);
        Assert.Equal(_record.Source[0], await connector.FindRunningServerAsync(CancellationToken.None));
        _client.Stop();
        Assert.Equal(_record.ElectionAddresses[0], await connector.FindRunningServerAsync(CancellationToken.None));
        _quorum.Stop();
        Assert.Null(await connector.FindRunningServerAsync(CancellationToken.None));
    }

    [Fact]
    public void Pause_after_failed_copies_doubles_up_to_a_minute()
    {
        var now = 0L;
        var pause = new CopyPause(() => now);
        var lengths = new List<int>();
        for (var i = 0; i < 8; i++)
        {
            pause.Begin();
            lengths.Add(pause.Remaining);
            now += pause.Remaining;
            Assert.Equal(0, pause.Remaining);
        }

        Assert.Equal([1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000], lengths);
        now += 4_000_000;
        pause.Begin();
        Assert.Equal(1_000, pause.Remaining);
    }

    private sealed class UnreadableCertificate : IQuorumTls
    {
        public Task<Stream> AuthenticateAsync(Stream stream, string host, CancellationToken cancellationToken) =>
            throw new CryptographicException("the key does not belong to the certificate");
    }
}
