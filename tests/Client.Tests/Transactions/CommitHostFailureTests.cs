using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A failure in the program's own process neither splits a commit, nor leaves it unfinished.</summary>
public sealed class CommitHostFailureTests : ScriptedCommitTest
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Enlistment_after_the_beginning_of_the_commit_is_refused(bool isDecided)
    {
        await using var commit = await BeginAsync();
        var (first, error) = (Enlist("a"), default(Exception));
        first.Preparing = _ => isDecided ? Task.CompletedTask : EnlistLate();
        first.Committing = async token =>
        {
            await (isDecided ? EnlistLate() : Task.CompletedTask);
            await Fail(token);
        };

        Assert.Equal(Committed, await CommitAsync());

        Assert.Equal(
            "the commit has begun, so b cannot join it: await each enlistment before that",
            Assert.IsType<InvalidOperationException>(error).Message);
        Assert.Equal(["prepare a/1", "commit a/1"], Calls);
        Assert.Equal("Committed a", await ReadTreeAsync());

        Task EnlistLate() => Task.FromResult(error = Record.Exception(() => Enlist("b")));
    }

    [Fact]
    public async Task Exception_before_the_decision_rolls_back()
    {
        await using var commit = await BeginAsync();
        Enlist("a").DatabaseId = "another";

        await Assert.ThrowsAsync<InvariantViolationException>(() => CommitAsync());

        Assert.Equal(["roll back a"], Calls);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Exception_of_a_decider_is_resolved()
    {
        await using var commit = await BeginAsync();
        Enlist("a");

        var outcome = await commit.CommitAsync(new CallerDecider(_ => throw new IOException("it failed")), default);

        Assert.EndsWith("it failed", Assert.IsType<TransactionOutcome.Aborted>(outcome).Reason);
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Writes_still_form_groups_after_the_exception_of_a_vote()
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        await commit.CommitAsync(new CallerDecider(_ => throw new IOException("it failed")), default);
        await TreeBecomesAsync("missing");

        for (var i = 0; i < RecordWriteGroups.MinCommits; i++)
        {
            Client.WriteGroups.BeginCommit();
        }

        Assert.NotSame(Task.CompletedTask, Client.WriteGroups.Join());
    }

    [Fact]
    public async Task Logger_that_throws_does_not_interrupt_a_commit()
    {
        var options = new FakeLogCollectorOptions { OutputSink = _ => throw new ObjectDisposedException("provider") };
        options.FilteredLevels.Add(LogLevel.Warning);
        var logger = new FakeLogger(FakeLogCollector.Create(options));
        var client = await ConnectAsync(LoopbackReplica.Options() with { Logger = logger });
        await using var commit = new ProgramCommitHost(client, Ticket, TimeSpan.FromSeconds(60));
        commit.Enlist(new Participant("a", Calls) { Committing = Fail });
        commit.Enlist(new OrderingParticipant("b", Calls));

        Assert.Equal(Committed, await commit.CommitAsync(new MultiDecider([]), default));

        Assert.Equal(["prepare a/1", "prepare b/2", "commit a/1", "commit early b/2"], Calls);
        Assert.Contains("could not be committed in a", logger.LatestRecord.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Invalid_file_of_the_options_does_not_prevent_a_second_session()
    {
        var file = Path.GetTempFileName();
        await File.WriteAllTextAsync(file, CreateAuthority());
        var client = await ConnectAsync(LoopbackReplica.Options() with { Tls = new() { TrustFile = file } });
        File.Delete(file);

        await using var other = await client.ReopenAsync(default);

        Assert.Equal(ClientState.Connected, other.State);
    }

    [Fact]
    public async Task Change_of_a_record_is_repeated_after_any_exception()
    {
        var (client, attempts) = (await ConnectAsync(), 0);

        await client.TransactionCleaner.RunAsync("id", (_, _, _) =>
            Interlocked.Increment(ref attempts) < 3 ? throw new ArgumentException("invalid") : Task.CompletedTask);

        await Eventually.Is(() => Volatile.Read(ref attempts) == 3, "the third attempt");
    }

    private static string CreateAuthority()
    {
        using var key = ECDsa.Create();
        using var authority = new CertificateRequest("CN=ca", key, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        return authority.ExportCertificatePem();
    }
}
