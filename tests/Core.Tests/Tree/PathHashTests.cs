using System.Text;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class PathHashTests
{
    private const ulong Seed = 0x1234_5678_9abc_def0;

    /// <summary>If the hash ignored the seed or a byte, a client could compute paths that share a bucket on every server.</summary>
    [Fact]
    public void Hash_of_a_path_of_any_length_depends_on_the_seed_and_on_each_byte()
    {
        for (var length = 1; length <= 33; length++)
        {
            var path = Encoding.UTF8.GetBytes("/".PadRight(length, 'a'));
            List<uint> hashes = [PathHash.Of(path, Seed), PathHash.Of(path, ~Seed)];
            for (var i = 0; i < length; i++)
            {
                hashes.Add(PathHash.Of([.. path[..i], (byte)'b', .. path[(i + 1)..]], Seed));
            }

            Assert.Distinct(hashes);
        }
    }

    [Theory]
    [InlineData("/{0}")]
    [InlineData("/locks/lock-{0:D10}")]
    [InlineData("/topics/{0}/partitions/state")]
    public void Numbered_paths_are_distributed_evenly(string format)
    {
        const int Buckets = 1 << 16;
        var paths = Enumerable.Range(0, Buckets / 2).Select(i => Encoding.UTF8.GetBytes(string.Format(null, format, i)));
        Assert.InRange(paths.CountBy(path => PathHash.Of(path, Seed) % Buckets).Max(bucket => bucket.Value), 1, 8);
    }
}
