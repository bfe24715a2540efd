using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Console.Certificates;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Storage;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests that the files and directories which a server or <c>gk</c> creates survive a power failure.</summary>
[Trait("Tier", "Full")]
[Trait("Needs", "Linux")]
public sealed class CreatedFileTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly FlushedFiles _disk;

    public CreatedFileTests() => _disk = new FlushedFiles(_directory.Path);

    public void Dispose()
    {
        _disk.Dispose();
        _directory.Dispose();
    }

    [Fact]
    public void New_data_directory_and_secret_are_durable()
    {
        ServerLock.Take(_directory.Below("a", "data"), "server.lock", "server 1").Dispose();
        Assert.Empty(_disk.FindLosses());

        GenerationFile.Next(_directory.Below("b", "data"), TimeProvider.System);
        Assert.Empty(_disk.FindLosses());

        EnsembleSecret.Create(_directory.Below("secret"));
        Assert.Empty(_disk.FindLosses());
    }

    [Fact]
    public void Failed_flush_of_the_data_directory_is_not_reported_as_its_use_by_another_process()
    {
        var (data, thread) = (_directory.Below("data"), Environment.CurrentManagedThreadId);
        ServerLock.Take(data, "server.lock", "server 1").Dispose();

        Libc.Flushed += Fail;
        var error = Record.Exception(() => ServerLock.Take(data, "server.lock", "server 1"));
        Libc.Flushed -= Fail;

        Assert.Contains($"cannot use the directory {data}: the disk failed", error?.Message, StringComparison.Ordinal);

        void Fail(nint descriptor)
        {
            if (Environment.CurrentManagedThreadId == thread)
            {
                throw new StorageException("the disk failed");
            }
        }
    }

    [Fact]
    public void Failed_write_of_the_lock_file_is_not_reported_as_its_use_by_another_process()
    {
        var data = Directory.CreateDirectory(_directory.Below("data")).FullName;
        File.CreateSymbolicLink(Path.Combine(data, "server.lock"), "/dev/full");

        var error = Record.Exception(() => ServerLock.Take(data, "server.lock", "server 1"));

        Assert.Contains($"cannot use the directory {data}: ", error?.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Export_is_durable()
    {
        await using var file = await OutputFile.OpenAsync(null!, _directory.Below("export"), force: false, default);
        await file.Stream.WriteAsync("nodes"u8.ToArray());

        await file.CompleteAsync(default);

        Assert.Empty(_disk.FindLosses());
    }

    [Fact]
    public void Authority_certificate_and_revocation_are_durable()
    {
        var (folder, now) = (new CertificateFolder(_directory.Below("new", "certs")), DateTimeOffset.UtcNow);
        using var authority = LocalCertificateAuthority.Create(new X500DistinguishedName("CN=authority"), now, 10);
        using var issued = authority.Issue(new X500DistinguishedName("CN=alice"), null, now, 5);
        folder.WriteAuthority(authority);
        Assert.Empty(_disk.FindLosses());

        folder.Write("alice", issued, java: null);
        Assert.Empty(_disk.FindLosses());

        folder.Revoke(authority.Certificate, [issued]);
        Assert.Empty(_disk.FindLosses());
    }
}
