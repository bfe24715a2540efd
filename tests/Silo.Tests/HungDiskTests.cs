using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Silo.Tests;

public sealed class HungDiskTests
{
    [Fact]
    public void Server_has_one_problem_while_any_write_is_unfinished_for_five_seconds()
    {
        Assert.Empty(LocalProblems.OfDisk([0, 4_999]));
        Assert.Equal(
            "a write to its disk has not finished within 5 s, so it confirms no further write. Check the disk. The "
                + "server's log names the directory",
            $"{Assert.Single(LocalProblems.OfDisk([0, 5_000, 60_000]))}");
    }
}
