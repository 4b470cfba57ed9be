// Shows the name and values of the selected cell below each scatter plot. A cell is selected by hovering
// over it or with the arrow keys.
for (const figure of document.querySelectorAll("figure.plane")) {
  const across = (spot) => spot.querySelector("circle").cx.baseVal.value;
  const spots = [...figure.querySelectorAll(".spot")].sort((a, b) => across(a) - across(b));
  let chosen = 0;
  const choose = (place) => {
    spots[chosen].classList.remove("chosen");
    chosen = Math.max(0, Math.min(spots.length - 1, place));
    spots[chosen].classList.add("chosen");
    figure.querySelector("figcaption").textContent = spots[chosen].textContent;
  };
  spots.forEach((spot, place) => spot.addEventListener("pointerenter", () => choose(place)));
  choose(spots.findIndex((spot) => spot.classList.contains("best")));
  window.sheet.addKeys([
    ["←", "select the next cell to the left in the plot", ["ArrowLeft"], () => choose(chosen - 1)],
    ["→", "select the next cell to the right", ["ArrowRight"], () => choose(chosen + 1)],
  ]);
}
