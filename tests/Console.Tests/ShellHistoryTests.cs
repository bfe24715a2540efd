using GrainKeeper.Console.Shell;

namespace GrainKeeper.Console.Tests;

public sealed class ShellHistoryTests : IDisposable
{
    private readonly TemporaryDirectory _folder = new();

    private string File => _folder.Below("state", "history");

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void History_is_saved_for_the_next_shell_in_a_private_file()
    {
        var history = ShellHistory.Load(File);
        history.Add("ls /a");
        history.Add("ls /a");
        history.Add("get /b");
        Assert.Equal(["ls /a", "get /b"], ShellHistory.Load(File).Lines);
        Assert.True(OperatingSystem.IsWindows() || System.IO.File.GetUnixFileMode(File) == (UnixFileMode.UserRead | UnixFileMode.UserWrite));
    }

    [Theory]
    [InlineData("--auth digest:joe:secret ls /")]
    [InlineData("tx run f --ticket root:1:1/0/0/aa")]
    [InlineData("set /acl digest:joe:secret")]
    [InlineData("set /db Password=x")]
    [InlineData(" set /a value")]
    public void Lines_with_credentials_are_not_saved_in_the_history(string line)
    {
        var history = ShellHistory.Load(File);
        history.Add(line);
        history.Add("ls");
        Assert.Equal(["ls"], history.Lines);
        Assert.Equal("ls\n", System.IO.File.ReadAllText(File));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void History_file_has_a_maximum_number_of_lines()
    {
        var history = ShellHistory.Load(File);
        for (var i = 0; i < (2 * ShellHistory.MaxLines) + 1; i++)
        {
            history.Add($"get /{i}");
        }

        history.Add(new string('x', ShellHistory.MaxLineLength + 1));
        var kept = System.IO.File.ReadAllLines(File);
        Assert.Equal(ShellHistory.MaxLines, kept.Length);
        Assert.Equal(kept, history.Lines);
        Assert.Equal($"get /{2 * ShellHistory.MaxLines}", kept[^1]);
    }

    [Fact]
    public void History_is_kept_in_memory_when_its_file_is_not_writable()
    {
        var history = ShellHistory.Load(Path.Combine("/proc", "nowhere", "history"));
        history.Add("ls");
        Assert.Equal(["ls"], history.Lines);
    }
}
