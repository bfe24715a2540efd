using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public class ChildListCacheTests
{
    private readonly NodeStore _store = new();

    public ChildListCacheTests() => Add(0, "/unrelated");

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [Trait("Tier", "Full")]
    public void Cached_lists_equal_the_children_after_creations_deletions_and_reuse_of_node_numbers(int seed)
    {
        var random = new Random(seed);
        var found = 0;
        for (var step = 0; step < 20_000; step++)
        {
            var path = $"/p{random.Next(4)}";
            var parent = Find(path) is >= 0 and var known ? known : Add(0, path);
            var child = $"{path}/c{random.Next(40)}";
            switch (random.Next(200))
            {
                case 0:
                    _store.RemoveSubtree(parent);
                    break;
                case 1:
                    _store.Detach(parent, _store.Measure(parent));
                    break;
                case < 5:
                    _store.FreeDetached(random.Next(30));
                    break;
                case < 80 when Find(child) >= 0:
                    _store.Remove(Find(child));
                    break;
                case < 80:
                    Add(parent, child);
                    break;
                default:
                    if (_store.ChildLists.Find(parent) is { IsEmpty: false } list)
                    {
                        Assert.Equal(ChildrenOf(parent), Decode(list));
                        found++;
                    }

                    break;
            }
        }

        Assert.InRange(found, 2_000, 20_000);
    }

    [Fact]
    public void List_is_kept_from_its_second_read_without_a_change()
    {
        var parent = AddParent("/p", ChildListCache.MinChildren, nameLength: 6);
        int[] Read() => [_store.ChildLists.Find(parent).Length, _store.ChildLists.Find(parent).Length, _store.ChildLists.Bytes];

        Assert.Equal([0, 80, 80], Read());
        Add(parent, "/p/abcdef");
        Assert.Equal([0, 90, 90], Read());
    }

    [Fact]
    public void Memory_is_limited_for_many_lists_and_for_a_long_one()
    {
        _store.ChildLists.MaxBytes = 250_000;
        for (var i = 0; i < 30; i++)
        {
            var parent = AddParent($"/p{i}", 1_000, nameLength: 96);
            _store.ChildLists.Find(parent);
            Assert.Equal(100_000, _store.ChildLists.Find(parent).Length);
            Assert.InRange(_store.ChildLists.Bytes, 100_000, 250_000);
        }

        var large = AddParent("/large", 3_000, nameLength: 96);
        Assert.All(Enumerable.Range(0, 3), _ => Assert.Equal(0, _store.ChildLists.Find(large).Length));
    }

    private static List<string> Decode(ReadOnlySpan<byte> list)
    {
        var names = new List<string>();
        for (var reader = new JuteReader(list); reader.Remaining > 0;)
        {
            names.Add(Encoding.UTF8.GetString(reader.ReadBuffer()));
        }

        return names;
    }

    private List<string> ChildrenOf(int parent)
    {
        var names = new List<string>();
        foreach (var child in NodeList.Children(_store, parent))
        {
            names.Add(Encoding.UTF8.GetString(child.Name));
        }

        return names;
    }

    private int Find(string path) => _store.Find(Encoding.UTF8.GetBytes(path));

    private int AddParent(string path, int children, int nameLength)
    {
        var parent = Add(0, path);
        for (var i = 0; i < children; i++)
        {
            Add(parent, $"{path}/{$"{i}".PadLeft(nameLength, 'n')}");
        }

        return parent;
    }

    private int Add(int parent, string path)
    {
        var index = _store.Add(Encoding.UTF8.GetBytes(path));
        _store.SetValues(index, [], false, _store.Acls.Intern(AclList.Open.Encoded), NodeKind.Persistent, 0);
        _store.Link(parent, index);
        return index;
    }
}
