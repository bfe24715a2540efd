using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What a flow sees after each way to leave a work, a request, or a transaction of the program.</summary>
public sealed class WorkScopeTests
{
    /// <remarks>
    /// <c>joins</c>: its steps join a work. <c>below</c>: a work is around it. <c>separate</c>: it has left Orleans'
    /// transaction. <c>no-locks</c>: locks are refused. <c>follows</c>: its request has an uncommitted work.
    /// <c>enlisting</c>: it has a transaction with enlistments. <c>marked</c>: that transaction's connections know it.
    /// </remarks>
    public static TheoryData<string, string, string> Table => new()
    {
        { "nowhere", "stay", "" },
        { "nowhere", "leave", "" },
        { "nowhere", "separate", "" },
        { "nowhere", "forget", "separate" },
        { "transaction", "stay", "enlisting marked" },
        { "transaction", "leave", "enlisting marked" },
        { "transaction", "separate", "marked" },
        { "transaction", "forget", "separate marked" },
        { "request", "stay", "request" },
        { "request", "leave", "request" },
        { "request", "separate", "request" },
        { "request", "forget", "separate" },
        { "request after a work", "stay", "follows request" },
        { "request after a work", "leave", "follows request" },
        { "request after a work", "separate", "separate request" },
        { "request after a work", "forget", "separate" },
        { "called request", "stay", "no-locks request" },
        { "called request", "leave", "no-locks request" },
        { "called request", "separate", "separate request" },
        { "called request", "forget", "separate" },
        { "work", "stay", "joins below no-locks enlisting marked" },
        { "work", "leave", "below enlisting marked" },
        { "work", "separate", "below separate marked" },
        { "work", "forget", "separate marked" },
        { "endpoint", "stay", "joins below no-locks follows enlisting marked request" },
        { "endpoint", "leave", "below follows enlisting marked request" },
        { "endpoint", "separate", "below separate marked request" },
        { "endpoint", "forget", "separate marked" },
        { "task after its work", "stay", "enlisting marked" },
        { "task after its work", "leave", "enlisting marked" },
        { "task after its work", "separate", "separate marked" },
        { "task after its work", "forget", "separate marked" },
    };

    private readonly TransactionBuilder _transaction = Create();

    [Theory]
    [MemberData(nameof(Table))]
    public async Task A_flow_sees_what_it_has_not_left_until_its_method_returns(string place, string way, string seen)
    {
        var (before, within, after) = (string.Empty, string.Empty, "not reached");

        await EnterAsync(place, async () =>
        {
            before = Describe();
            within = await LeaveAsync();
            after = Describe();
        });

        Assert.Equal((seen, before), (within, after));

        async Task<string> LeaveAsync()
        {
            Action leave = way switch
            {
                "leave" => AmbientWork.Leave,
                "forget" => AmbientWork.Forget,
                "separate" => () => TransactionWork.Separately(),
                _ => () => Describe(),
            };
            leave();
            await Task.Yield();
            return Describe();
        }
    }

    [Theory]
    [InlineData("transaction")]
    [InlineData("request after a work")]
    [InlineData("called request")]
    [InlineData("work")]
    [InlineData("endpoint")]
    public Task The_end_of_a_separation_restores_the_flow_once(string place) => EnterAsync(place, () =>
    {
        var before = Describe();
        var first = TransactionWork.Separately();
        var separated = Describe();
        TransactionWork.Separately().Dispose();
        Assert.Equal(separated, Describe());

        first.Dispose();
        Assert.Equal(before, Describe());

        using var second = TransactionWork.Separately();
        first.Dispose();
        Assert.Equal(separated, Describe());
        return Task.CompletedTask;
    });

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_work_within_another_fails_that_too_unless_it_is_separate(bool isSeparate)
    {
        var (inner, refusal) = (Create(), new InvalidOperationException());
        TransactionBuilder[] joined = [], around = [];

        var failure = await Record.ExceptionAsync(() => EnterAsync("work", async () =>
        {
            using var separation = isSeparate ? TransactionWork.Separately() : null;
            await Assert.ThrowsAsync<InvalidOperationException>(() => new AmbientWork(inner).RunAsync(() =>
            {
                (joined, around) = ([.. AmbientWork.Current!.Transactions], AmbientWork.FindAll());
                return Task.FromResult(AmbientWork.Current.Refuse(refusal));
            }));
        }));

        Assert.Equal(isSeparate ? null : refusal, failure);
        Assert.Equal(isSeparate ? [inner] : [inner, _transaction], joined);
        Assert.Equal([_transaction, inner], around);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public Task A_work_within_another_passes_on_its_temporary_failure_unless_it_has_left_that(bool isSeparate) =>
        EnterAsync("work", async () =>
        {
            var (outer, busy) = (AmbientWork.Current!, new Errors.ThrottledException("busy", null));
            using var separation = isSeparate ? TransactionWork.Separately() : null;

            var hasLeft = await new AmbientWork(Create()).RunAsync(() =>
            {
                AmbientWork.Current!.Note(busy);
                return Task.FromResult(outer.IsLeft);
            });

            Assert.Equal((isSeparate, isSeparate ? null : busy), (hasLeft, outer.TemporaryFailure));
        });

    private static TransactionBuilder Create() => new(null!, new(), new("root:1:1", [], 0, []));

    private async Task EnterAsync(string place, Func<Task> body)
    {
        if (place is "request" or "request after a work" or "called request" or "endpoint")
        {
            AmbientRequest.Current = new Request { HasUncommittedWork = place is "request after a work" or "endpoint" };
        }

        if (place is "transaction" or "work" or "endpoint" or "task after its work")
        {
            _transaction.Flow.Enter().HasEnlisted = true;
        }

        var ended = new TaskCompletionSource();
        var late = await (place switch
        {
            "called request" => AsResultAsync(AmbientWork.RunRequestAsync(body)),
            "endpoint" => AsResultAsync(AmbientWork.RunRequestAsync(() => WorkAsync(() => AsResultAsync(body())))),
            "work" => WorkAsync(() => AsResultAsync(body())),
            "task after its work" => WorkAsync(() => Task.FromResult(OutlastAsync())),
            _ => AsResultAsync(body()),
        });
        ended.SetResult();
        await late;

        Task<Task> WorkAsync(Func<Task<Task>> work) => new AmbientWork(_transaction).RunAsync(work);

        async Task OutlastAsync()
        {
            await ended.Task;
            await body();
        }

        static async Task<Task> AsResultAsync(Task task)
        {
            await task;
            return task;
        }
    }

    private string Describe()
    {
        (string Name, bool Holds)[] facts =
        [
            ("joins", AmbientWork.Current?.Transaction == _transaction),
            ("below", AmbientWork.FindAll().Contains(_transaction)),
            ("separate", AmbientWork.IsSeparate),
            ("no-locks", AmbientWork.RefusesLocks),
            ("follows", AmbientWork.FollowsWork),
            ("enlisting", TransactionFlow.IsEnlisting),
            ("marked", _transaction.Flow.IsCurrent),
            ("request", AmbientRequest.Current is not null),
        ];
        return string.Join(' ', facts.Where(fact => fact.Holds).Select(fact => fact.Name));
    }

    private sealed class Request : AmbientRequest
    {
        public override string? Route => null;
    }
}
