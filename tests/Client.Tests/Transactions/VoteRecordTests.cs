using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>How a caller and a branch read and end each other's records.</summary>
public sealed class VoteRecordTests : RecipeTest
{
    private GrainKeeperClient _client = null!;
    private CallToken _token = null!;
    private OutgoingCalls _calls = null!;

    private RecordStore Store => _client.EnlistedTransactions;

    [Fact]
    public async Task Vote_of_a_branch_that_has_ended_fails_its_call_temporarily()
    {
        var branch = await StartAsync();
        await Store.EndAsync(branch, default);

        var error = await Assert.ThrowsAsync<OperationTimeoutException>(() => CallAsync(VoteOf(branch)));

        Assert.Equal((true, 0), (error.IsTransient, _calls.Close().Count));
    }

    [Fact]
    public async Task Vote_counts_although_the_callers_server_lacks_its_record()
    {
        var branch = await StartAsync();
        HideFromStaleReads(branch);

        await CallAsync(VoteOf(branch));

        Assert.Equal(branch, Assert.Single(_calls.Close()).Record);
    }

    [Fact]
    public async Task Branch_joins_although_its_server_lacks_the_callers_record()
    {
        await StartAsync();
        HideFromStaleReads(_token.Record);

        var branch = await _client.Transactions.JoinAsync(_token.ToString(), (_, _) => Task.FromResult(7));

        Assert.Equal(7, branch.Result);
    }

    [Fact]
    public async Task Dropped_vote_ends_no_other_transaction()
    {
        var (branch, foreign) = (await StartAsync(), await Store.CreateAsync(new()));

        await Assert.ThrowsAsync<BadArgumentsException>(() => CallAsync($"{VoteOf(foreign)},{VoteOf(branch)}"));

        await EndsAsync(branch);
        Assert.Equal(EnlistedTransactionState.Open, (await Store.ReadAsync(foreign, default))?.State);
    }

    [Fact]
    public async Task Open_branch_cannot_add_the_vote_of_another_transaction()
    {
        var (branch, foreign) = (await StartAsync(), await Store.CreateAsync(new()));
        var preparing = _calls.PrepareAsync(new(branch, [1]), _token.Record, default);
        await SoonAsync(OwnerMessages.WaitForRequestAsync(_client, branch, default));

        await OwnerMessages.AnswerAsync(_client, branch, $"{VoteOf(branch)},{VoteOf(foreign)}");

        var error = await Assert.ThrowsAsync<BadArgumentsException>(() => SoonAsync(preparing));
        Assert.Equal((BranchVote.Foreign(foreign).Message, 0), (error.Message, _calls.Close().Count));
    }

    [Fact]
    public async Task Open_branch_without_a_call_that_counts_ends_when_the_commit_begins()
    {
        var branch = await StartAsync();
        await Assert.ThrowsAsync<IOException>(() => CallAsync($"{branch}~1~0123456789ab", new IOException()));

        Assert.Empty(_calls.CloseOpenBranches(_token.Record).Open);

        await EndsAsync(branch);
    }

    /// <summary>Creates the records of a caller and of a branch, and returns the latter.</summary>
    private async Task<string> StartAsync()
    {
        _client = await ConnectAsync();
        _token = new(await Store.CreateAsync(new()), "root:7:1", IsAwaited: true);
        _calls = new(_client, _ => Task.FromResult(new RecordReference(_token.Record, default)));
        return await Store.CreateAsync(new() { Caller = _token.Record });
    }

    private string VoteOf(string record) =>
        new BranchVote(record, RecordStore.EncodeCommitted(new() { Caller = _token.Record })).ToString();

    private Task<int> CallAsync(string votes, Exception? failure = null) => _calls.RunAsync(
        _token,
        call =>
        {
            call.Accept(votes, _calls.DescribeRequest("shop").Number, keys: null);
            return failure is null ? Task.FromResult(0) : throw failure;
        },
        default);

    private Task EndsAsync(string record) => Eventually.Is(
        async () => (await Store.ReadAsync(record, default))?.State == EnlistedTransactionState.Aborted,
        "the end of the branch");

    /// <summary>Makes requests for a record ask for a missing one, until the first linearizable read.</summary>
    private void HideFromStaleReads(string record) => Replica.OnFrames = batch =>
    {
        var id = Encoding.UTF8.GetBytes(record);
        for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
        {
            var reader = new JuteReader(frame.Span);
            if (RequestHeader.Read(ref reader).IsLinearizable)
            {
                Replica.OnFrames = null;
                return true;
            }
        }

        while (batch.AsSpan().IndexOf(id) is >= 0 and var at)
        {
            batch[at] = (byte)'x';
        }

        return true;
    };
}
