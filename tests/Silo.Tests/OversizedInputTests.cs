using System.Formats.Asn1;
using System.Numerics;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests that the time and memory for a large file are proportional to its size.</summary>
[Trait("Tier", "Full")]
public sealed class OversizedInputTests : IDisposable
{
    private const string Begin = "-----BEGIN CERTIFICATE-----\n";

    /// <summary>Each case needs about a second, and minutes if the time is quadratic.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(20);

    private readonly TemporaryConfiguration _file = TemporaryConfiguration.With("secret=0123456789abcdef\n");
    private readonly CertificateAuthority _authority = new("CN=ca");

    public void Dispose()
    {
        _authority.Dispose();
        _file.Dispose();
    }

    [Fact]
    public void Large_list_applies_and_allocates_a_small_multiple_of_its_size()
    {
        using X509Certificate2 valid = _authority.Issue("CN=valid"), revoked = _authority.Issue("CN=revoked");
        var path = WriteList(100_000, revoked.SerialNumberBytes.ToArray());
        var before = GC.GetAllocatedBytesForCurrentThread();
        var trust = Load(path);

        Assert.Equal((null, "CN=revoked is revoked"), (trust.Validate(valid, null), trust.Validate(revoked, null)));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 5 * new FileInfo(path).Length);
    }

    [Theory]
    [InlineData(256, 0, "The configuration is valid")]
    [InlineData(32, ExitCodes.BadConfiguration, "trust.pem is damaged, or too large for the heap of 32 MiB")]
    public async Task Check_of_a_list_of_21_MB_succeeds_or_names_the_heap(int heap, int code, string message)
    {
        var (trust, own) = (WriteList(450_000, [1]), Write("own.pem", _authority.IssuePem("CN=own")));
        File.AppendAllText(_file.File, "sslQuorum=true\nssl.quorum.crl=true\n"
            + $"ssl.quorum.trustStore.location={trust}\nssl.quorum.keyStore.location={own}\n");
        using var check = ChildProcess.Start(
            "dotnet",
            [Path.Combine(AppContext.BaseDirectory, "GrainKeeper.Silo.dll"), "check", "--config", _file.File],
            environment: [("DOTNET_GCHeapHardLimit", $"{heap << 20:X}")]);

        Assert.Equal(code, await check.WaitForExitAsync(3 * Limit));
        Assert.Contains(message, check.Output);
    }

    [Fact]
    public async Task Oversized_download_is_refused_with_the_limit()
    {
        var address = $"http://127.0.0.1:{LoopbackPorts.Take()}";
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls(address);
        await using var site = builder.Build();
        site.Run(async http => await http.Response.Body.WriteAsync(new byte[(16 << 20) + 1]));
        await site.StartAsync();
        using var issuer = X509Certificate2.CreateFromPem(_authority.Pem);

        Assert.Equal(
            (null, "the response exceeds the maximum of 16777216 bytes; append the list to the trust store"),
            await Soon(() => new RevocationListCache(TimeProvider.System, Limit).Get(address, issuer)));
    }

    [Fact]
    public void Digest_covers_each_serial_number_once_in_ascending_order()
    {
        // Servers of different versions compare this digest.
        BigInteger[] numbers = [-70_000, -129, -128, -1, 0, 1, 127, 128, 256, BigInteger.Pow(2, 1_100)];
        var lists = new[] { numbers[3..].Reverse(), numbers[..6].Append(-1) }.Select(some => PemEncoding.WriteString(
            "X509 CRL", _authority.RevokeNumbers([.. some.Select(n => n.ToByteArray(isBigEndian: true))])));
        var writer = new AsnWriter(AsnEncodingRules.DER);
        Array.ForEach(numbers, number => writer.WriteInteger(number));

        var summary = Load(Write("trust.pem", _authority.Pem + string.Join('\n', lists))).Summarize("key");
        var (_, _, count, digest) = Assert.Single(summary.Lists);
        Assert.Equal((numbers.Length, Convert.ToHexString(SHA256.HashData(writer.Encode()))), (count, digest));
    }

    [Theory]
    [InlineData(Begin)]
    [InlineData("-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n")]
    public async Task Incomplete_blocks_up_to_the_limit_are_skipped(string block)
    {
        var path = Write("both.pem", _authority.IssuePem("CN=own") + Repeat(block, 99_998));
        var (own, trust) = await Soon(() => (CertificateFileLoader.LoadWithChain(path, null), Load(path)));
        Assert.Equal(("CN=own", "CN=own"), (own.Certificate.Subject, Assert.Single(trust.Authorities).Subject));
    }

    [Fact]
    public async Task File_with_too_many_valid_certificates_is_refused_before_they_are_loaded()
    {
        var path = Write("many.pem", Repeat(_authority.Pem + "\n", 20_001));
        var refusal = await Assert.ThrowsAsync<CryptographicException>(() => Soon(() => Load(path)));
        Assert.StartsWith(path + ": it has more than 20000 certificates", refusal.Message);
    }

    [Theory]
    [InlineData(100_000, " has no certificate")]
    [InlineData(100_001, ": it has more than 100000 certificates, keys and lists")]
    public async Task File_with_only_first_lines_is_refused(int lines, string reason)
    {
        var path = Write("lines.pem", Repeat(Begin, lines));
        Func<object>[] loads = [() => Load(path), () => CertificateFileLoader.LoadWithChain(path, null)];
        foreach (var load in loads)
        {
            var refusal = await Assert.ThrowsAsync<CryptographicException>(() => Soon(load));
            Assert.StartsWith(path + reason, refusal.Message);
        }
    }

    [Fact]
    public async Task Valid_certificate_is_found_among_hundreds_with_keys()
    {
        var expired = Enumerable.Range(0, 400).Select(i => _authority.IssuePem($"CN=old{i}", isExpired: true));
        var path = Write("own.pem", string.Concat(expired) + _authority.IssuePem("CN=own"));
        Assert.Equal("CN=own", (await Soon(() => CertificateFileLoader.LoadWithChain(path, null))).Certificate.Subject);
    }

    [Fact]
    public void Each_list_is_compared_only_with_authorities_of_its_name()
    {
        Assert.InRange(Allocated(200), 0, 6 * Allocated(50));

        long Allocated(int authorities)
        {
            var path = Write("trust.pem", string.Concat(Enumerable.Range(0, authorities).Select(i =>
            {
                using var authority = new CertificateAuthority($"CN=ca{i}");
                return authority.Pem + authority.Revoke(DateTimeOffset.UtcNow);
            })));
            var (before, renewed) = (GC.GetAllocatedBytesForCurrentThread(), Load(path));
            renewed.Succeed(Load(path));
            Assert.Empty(renewed.KeptLists);
            return GC.GetAllocatedBytesForCurrentThread() - before;
        }
    }

    [Fact]
    public void Continued_lines_of_a_configuration_are_copied_once()
    {
        var text = "key=" + Repeat("a\\\n", 20_000) + "z";
        var before = GC.GetAllocatedBytesForCurrentThread();
        Assert.Equal(Repeat("a", 20_000) + "z", Assert.Single(PropertiesFile.Parse(text, "zoo.cfg")).Value);
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 50 * text.Length);
    }

    private static Task<T> Soon<T>(Func<T> work) => Task.Run(work).WaitAsync(Limit);

    private static string Repeat(string text, int count) => new StringBuilder().Insert(0, text, count).ToString();

    private static TrustStore Load(string path) => new(path, null, new(ChecksRevocation: true, null));

    private string WriteList(int entries, byte[] last)
    {
        var numbers = Enumerable.Range(0, entries).Select(_ => (byte[])[1, .. Guid.NewGuid().ToByteArray()]);
        var list = _authority.RevokeNumbers([.. numbers, last]);
        return Write("trust.pem", _authority.Pem + PemEncoding.WriteString("X509 CRL", list));
    }

    private string Write(string name, string text)
    {
        var path = Path.Combine(_file.Directory, name);
        File.WriteAllText(path, text);
        return path;
    }
}
