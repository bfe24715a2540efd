using System.Buffers;
using System.IO.Pipelines;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests TLS 1.3 on a connection that is read on its poller's thread.</summary>
[Trait("Needs", "Linux")]
public sealed class InlineTlsLayerTests() : TlsLayerTests(ReceiveMode.Inline, SslProtocols.Tls13);

/// <summary>Tests TLS 1.2 on a connection that uses the framework's poller.</summary>
public sealed class FrameworkTlsLayerTests() : TlsLayerTests(ReceiveMode.ByFramework, SslProtocols.Tls12);

/// <summary>Tests TLS on a connection. The tests decide how the peer's records are divided among sends.</summary>
public abstract class TlsLayerTests(ReceiveMode receiveMode, SslProtocols protocol) : IAsyncLifetime
{
    private readonly Pipe _records = new(new PipeOptions(pauseWriterThreshold: 0));
    private ConnectionWithPeer _pair = null!;
    private TlsLayer _tls = null!;
    private SslStream _peer = null!;

    private PipeReader Input => _pair.Connection.Transport.Input;

    private PipeWriter Output => _pair.Connection.Transport.Output;

    public async Task InitializeAsync()
    {
        _pair = await ConnectionWithPeer.OpenAsync(receiveMode);
        (_tls, _peer) = await HandshakeAsync();
    }

    public async Task DisposeAsync()
    {
        await _peer.DisposeAsync();
        await _tls.DisposeAsync();
        await _pair.DisposeAsync();
    }

    [Fact]
    public async Task Partial_record_is_returned_when_its_last_byte_arrives()
    {
        var record = await EncryptAsync([1, 2, 3]);
        var reading = Input.ReadAsync(_pair.Timeout).AsTask();
        foreach (var part in record)
        {
            Assert.False(reading.IsCompleted);
            await _pair.Peer.SendAsync(new[] { part }, _pair.Timeout);
        }

        Assert.Equal([1, 2, 3], (await reading).Buffer.ToArray());
    }

    [Fact]
    public async Task All_complete_records_of_one_send_are_returned_without_further_data()
    {
        var random = new Random(1);
        var messages = Enumerable.Range(0, 500).Select(i => RandomBytes(random.Next(1, i % 50 == 0 ? 40_000 : 100)));
        byte[][] sent = [.. messages];
        var records = await EncryptAsync([.. sent, [7]]);
        var sending = _pair.Peer.SendAsync(records.AsMemory(..^1), _pair.Timeout).AsTask();

        var read = await Input.ReadAtLeastAsync(sent.Sum(m => m.Length), _pair.Timeout);
        Assert.Equal(sent.SelectMany(m => m).ToArray(), read.Buffer.ToArray());
        Input.AdvanceTo(read.Buffer.End);

        await sending;
        await _pair.Peer.SendAsync(records.AsMemory(^1..), _pair.Timeout);
        Assert.Equal([7], (await Input.ReadAsync(_pair.Timeout)).Buffer.ToArray());
    }

    [Fact]
    public async Task CancelPendingRead_ends_a_read_within_a_record()
    {
        var record = await EncryptAsync([1, 2, 3]);
        await _pair.Peer.SendAsync(record.AsMemory(..^1), _pair.Timeout);
        var reading = Input.ReadAsync(_pair.Timeout).AsTask();
        Input.CancelPendingRead();
        var read = await reading;
        Assert.Equal((true, 0), (read.IsCanceled, read.Buffer.Length));
    }

    [Fact]
    public async Task Close_notify_completes_the_input_after_the_last_data()
    {
        await _peer.WriteAsync(new byte[] { 1 }, _pair.Timeout);
        await _peer.ShutdownAsync();
        await _pair.Peer.SendAsync(await EncryptAsync(), _pair.Timeout);
        var read = await Input.ReadAtLeastAsync(2, _pair.Timeout);
        Assert.True(read.IsCompleted);
        Assert.Equal([1], read.Buffer.ToArray());
    }

    [Fact]
    public async Task Changed_record_fails_the_read()
    {
        var record = await EncryptAsync([1, 2, 3]);
        record[^1] ^= 1;
        await _pair.Peer.SendAsync(record, _pair.Timeout);
        await Assert.ThrowsAnyAsync<IOException>(() => Input.ReadAsync(_pair.Timeout).AsTask());
    }

    [Fact]
    public async Task Small_flush_is_sent_by_the_calling_thread()
    {
        Output.Write<byte>([1, 2]);
        var flushing = Output.FlushAsync(_pair.Timeout);
        Assert.True(flushing.IsCompletedSuccessfully);
        await flushing;
        Assert.Equal([1, 2], await DecryptAsync(2));
    }

    [Fact]
    [Trait("Tier", "Full")]
    [Trait("Tier", "Full")]
    public async Task Large_flush_waits_for_the_peer_and_encrypts_only_what_is_sent_next()
    {
        var sent = RandomBytes(20_000_000);
        Output.Write(sent);
        var flushing = Output.FlushAsync(_pair.Timeout).AsTask();
        Assert.False(flushing.IsCompleted);
        Assert.InRange(_pair.Connection.SocketOutput.UnflushedBytes, 0, 128 * 1024);
        var received = await DecryptAsync(sent.Length);
        Assert.True(sent.AsSpan().SequenceEqual(received));
        await flushing;
    }

    [Fact]
    public async Task Abort_ends_pending_read_and_flush()
    {
        Output.Write(new byte[20_000_000]);
        var flushing = Output.FlushAsync(_pair.Timeout).AsTask();
        var reading = Input.ReadAsync(_pair.Timeout).AsTask();
        Assert.False(flushing.IsCompleted);
        _pair.Connection.Abort();
        await flushing;
        await Assert.ThrowsAnyAsync<IOException>(() => reading);
    }

    private static byte[] RandomBytes(int count)
    {
        var bytes = new byte[count];
        new Random(count).NextBytes(bytes);
        return bytes;
    }

    private async Task<(TlsLayer Own, SslStream Peer)> HandshakeAsync()
    {
        using var authority = new CertificateAuthority("CN=authority");
        using var certificate = authority.Issue("CN=localhost");
        var tls = new TlsLayer(_pair.Connection);
        var received = PipeReader.Create(new NetworkStream(_pair.Peer));
        var peer = new SslStream(new DuplexPipeStream(new DuplexPipe(received, _records.Writer)));
        var server = new SslServerAuthenticationOptions
        {
            ServerCertificateContext = SslStreamCertificateContext.Create(certificate, null, offline: true),
        };
        var client = new SslClientAuthenticationOptions
        {
            TargetHost = "localhost",
            EnabledSslProtocols = protocol,
            CertificateChainPolicy = new X509ChainPolicy { RevocationMode = X509RevocationMode.NoCheck },
            RemoteCertificateValidationCallback = (_, shown, _, _) => shown?.Subject == "CN=localhost",
        };
        var forwarding = ForwardRecordsAsync();
        await Task.WhenAll(
            tls.HandshakeAsync((s, token) => s.AuthenticateAsServerAsync(server, token), TimeSpan.FromMinutes(1)),
            peer.AuthenticateAsClientAsync(client, _pair.Timeout));
        _records.Reader.CancelPendingRead();
        await forwarding;
        return (tls, peer);
    }

    private async Task ForwardRecordsAsync()
    {
        for (var isLast = false; !isLast;)
        {
            var read = await _records.Reader.ReadAsync(_pair.Timeout);
            await _pair.Peer.SendAsync(read.Buffer.ToArray(), _pair.Timeout);
            _records.Reader.AdvanceTo(read.Buffer.End);
            isLast = read.IsCanceled;
        }
    }

    /// <summary>Returns the peer's unsent records, after it has written some messages.</summary>
    private async Task<byte[]> EncryptAsync(params byte[][] messages)
    {
        foreach (var message in messages)
        {
            await _peer.WriteAsync(message, _pair.Timeout);
        }

        await _peer.FlushAsync(_pair.Timeout);
        var read = await _records.Reader.ReadAsync(_pair.Timeout);
        var records = read.Buffer.ToArray();
        _records.Reader.AdvanceTo(read.Buffer.End);
        return records;
    }

    private async Task<byte[]> DecryptAsync(int count)
    {
        var bytes = new byte[count];
        await _peer.ReadExactlyAsync(bytes, _pair.Timeout);
        return bytes;
    }
}
