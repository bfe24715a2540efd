using System.Text;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The create that the leader refuses if a lock has too many contenders.</summary>
public sealed class ConditionalCreateTests
{
    private readonly TestLeader _leader = new();

    [Theory]
    [InlineData("")]
    [InlineData("/l")]
    public void Each_contender_counts_once_however_much_is_committed(string queue)
    {
        Write[] history =
        [
            Create("/l"), Enter("/l/_c_w-"), RemoveAll("/l"), Create("/l"), Create("/m"), Enter("/m/w-"),
            Create($"{queue}/_c_w-0000000001"), Enter($"{queue}/w-"), Create($"{queue}/_c_w-0000000002"),
            Enter($"{queue}/r-"), Create($"{queue}/data"), Enter($"{queue}/data/w-"),
            Create($"{queue}/w-", CreateMode.PersistentSequential), Delete($"{queue}/_c_w-0000000001"),
            SetData($"{queue}/_c_w-0000000002"),
        ];
        for (var committed = 0; committed <= history.Length; committed++)
        {
            var leader = new TestLeader();
            leader.Expect(Ok, history);
            leader.Commit(committed);
            leader.IsConditional = true;

            leader.Expect(NotEmpty, Try($"{queue}/w-", 2, "w-"), Try($"{queue}/w-", 3, ""));
            leader.Expect(Ok, Try($"{queue}/w-", 3, "w-"));
        }
    }

    [Theory]
    [InlineData("/l/lock-0000000000", NotEmpty)]
    [InlineData("/l/lock-0000000001", Ok)]
    public void Only_a_node_before_the_new_one_is_a_rival(string other, ErrorCode result)
    {
        _leader.Given(Create("/l"), Create(other)).IsConditional = true;

        _leader.Expect(result, Try("/l/new-", 1, ""));
    }

    [Theory]
    [InlineData(Permissions.Read, "/l/a", Ok)]
    [InlineData(Permissions.Create, "/l/a", NoAuth)]
    [InlineData(Permissions.None, "/missing/a", NoNode)]
    [InlineData(Permissions.None, "a", BadArguments)]
    public void Condition_reveals_no_children_and_hides_no_error(Permissions denied, string path, ErrorCode result)
    {
        _leader.Given(Create("/l", acl: Without(denied)), Enter("/l/a")).IsConditional = true;

        _leader.Expect(result, Try(path, 1, ""));
    }

    [Theory]
    [InlineData(SystemError)]
    [InlineData(QuotaExceeded)]
    public void Try_without_space_releases_only_an_unused_placeholder_in_the_reserve(ErrorCode refusal)
    {
        _leader.Given(Create("/t"), Create("/t/early", Placeholder.Mode));
        _leader.Given([.. Enumerable.Range(0, 32).Select(i => Create($"/t/{i}"))]);
        _leader.Capacity.Set(new(0, 100_000, 100_000));
        _leader.Given([.. "abc".Select(name => Create($"/t/{name}", Placeholder.Mode))]);
        _leader.Given(Enter("/t/b/_c_"), SetAcl("/t/c", AclList.Open));
        _leader.Capacity.Set(new(100_000, 100_000, 100_000));
        _leader.Given(Quota("/t", nodes: refusal == QuotaExceeded ? 1 : 100)).IsConditional = true;
        _leader.Capacity.Set(new(0, 0, 100_000));

        Assert.Equal("/t/a", Released(Try("/t/a/_c_", 1, "")));
        Assert.Equal("/t/a", Released(Unless(Create("/t/a/l", Placeholder.Mode), int.MaxValue, "")));
        Assert.Empty(Released(Try("/t/a/_c_", int.MaxValue, "")));
        Assert.All(["early", "b", "c"], name => Assert.Empty(Released(Try($"/t/{name}/_c_", 2, ""))));
        _leader.IsConditional = false;
        _leader.Expect(Nothing, Collect("/t/early"), Collect("/t/b"), Collect("/t/c"));
        _leader.Expect(Ok, Collect("/t/a"));

        string Released(Write write)
        {
            _leader.Expect(refusal, write);
            return Encoding.UTF8.GetString(_leader.Preparer.ReleasedInReserve.Span);
        }
    }

    private static Write Enter(string path) => Create(path, CreateMode.EphemeralSequential);

    private static Write Try(string path, int limit, string rivals) => Unless(Enter(path), limit, rivals);

    private static Write Unless(Write create, int limit, string rivals) => new(OpCode.Create2, Frames.Bytes(writer =>
    {
        writer.WriteRaw(create.Body);
        writer.WriteInt(limit);
        writer.WriteString(rivals);
    }));
}
