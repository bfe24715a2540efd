using System.Diagnostics;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests clients with a slow connection.</summary>
[Trait("Tier", "Full")]
public sealed class SlowClientTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public Task Session_does_not_expire_while_client_slowly_reads_large_response(bool usesTls) =>
        StallMeter.RepeatIfStalledAsync(async () =>
    {
        const int Size = 1_000_000;
        const int StatSize = 68;
        const int Timeout = 4_000;
        const int BufferSize = 4096;

        // Simulates a slow connection: receiving the response takes longer than the session timeout.
        const int Whole = 7_000;
        using var directory = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority");
        await File.WriteAllTextAsync(directory.Below("server.pem"), authority.IssuePem("CN=localhost"));
        await using var server = await EndpointServer.StartAsync(c => c with
        {
            Memory = 16 * 1024 * 1024,
            SecureClientPort = LoopbackPorts.Take(),
            Tls = new ClientTlsOptions(directory.Below("server.pem"), null, null, null, ClientCertificateRule.None),
        });
        await using var slow = await (usesTls ? WireClient.DialSecureAsync(server.SecurePort, certificate: null, BufferSize) : WireClient.DialAsync(server.Port, BufferSize));
        Assert.True(await slow.TryConnectAsync(Timeout));
        await slow.CreateAsync("/n", new byte[Size]);
        await slow.SendAsync(WireClient.RequestFrame(7, OpCode.GetData, w => new PathWatchRequest("/n"u8, false).Write(w)));
        var took = Stopwatch.StartNew();
        var left = sizeof(int) + ReplyHeader.Size + sizeof(int) + Size + StatSize;
        var ping = WireClient.RequestFrame(ReservedXid.Ping, OpCode.Ping, _ => { });
        var pinged = 0L;
        while (left > 0)
        {
            // Clients also send pings while they receive a response. The server reads them only after the kernel has accepted the response.
            if (took.ElapsedMilliseconds - pinged > Timeout / 4)
            {
                pinged = took.ElapsedMilliseconds;
                await slow.SendAsync(ping);
            }

            left -= await slow.ReceiveSomeAsync(new byte[Math.Min(left, Size / 60)]);
            await Task.Delay(Math.Max(0, (int)(((long)Whole * Math.Max(0, Size - left) / Size) - took.ElapsedMilliseconds)));
        }

        await slow.PingAsync();
    });
}
